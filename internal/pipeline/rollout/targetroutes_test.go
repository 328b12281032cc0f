package rollout

import (
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// editedMSOf returns the EditedMS of a target's last route.
func editedMSOf(t *testing.T, p *stored.Pipeline, times map[string]stored.EditTimes, target string) (editedMS int64) {
	t.Helper()
	routes, err := p.TargetRoutes(editedCluster{times: times})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range routes {
		if r.Target == target {
			editedMS = r.EditedMS
		}
	}
	return editedMS
}

func TestRoutesWithoutFeedUseTheTimesOfConnectors(t *testing.T) {
	t.Parallel()
	p := fixture.Healing(t, `{pipeline: p, sources: [{url: 'postgres://u@db/a'}],
		targets: [{name: copy, url: 'postgres://u@db/b'}, {name: audit, url: 'audit+postgres://u@db/c'}]}`)
	for own, want := range map[stored.EditTimes]int64{
		{CreatedMS: 2, ConfigMS: 2}: 0, {CreatedMS: 2, ConfigMS: 7}: 7, {CreatedMS: 5, ConfigMS: 4}: 5,
	} {
		for _, target := range []string{"copy", "audit"} {
			times := map[string]stored.EditTimes{p.End("source").Name: {CreatedMS: 2, ConfigMS: 9}, p.End(target).Name: own}
			if got := editedMSOf(t, p, times, target); got != want {
				t.Errorf("%s with %+v: got %d, want %d", target, own, got, want)
			}
		}
	}
}
