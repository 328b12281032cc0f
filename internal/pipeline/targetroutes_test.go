package pipeline

import (
	"strings"
	"testing"
	"time"
)

// editedMSOf returns the EditedMS of a target's last route.
func editedMSOf(t *testing.T, p *Pipeline, times map[string]EditTimes, target string) (editedMS int64) {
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

func TestRoutesKnowEditsOfTheChoice(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		target, old, next string
		want              int64
	}{
		{"hook", "pipeline: p", "pipeline: p, retention: 48h", 0},
		{"hook", "name: hook", "name: hook, origins: [log, reload]", 5},
		{"hook", "name: hook", "name: hook, tables: [t]", 5},
		{"parks", "name: hook", "name: hook, tables: [t]", 0},
		{"parks", "name: parks", "name: parks, when: 'row.id > 3'", 5},
	} {
		cluster, old := &memoryCluster{t: t}, healing(t, replayFile)
		old.Feeds = nextFeeds(nil, old, time.Time{}, nil)
		cluster.put(old)
		edit, err := NewService(cluster).prepare(t.Context(), mustParse(t, strings.Replace(replayFile, c.old, c.next, 1)))
		if err != nil {
			t.Fatal(err)
		}
		edit.next.Feeds = nextFeeds(old, edit.next, time.UnixMilli(5), func([]Member) offsets { return offsets{} })
		if got := editedMSOf(t, edit.next, nil, c.target); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestRoutesWithoutFeedUseTheTimesOfConnectors(t *testing.T) {
	t.Parallel()
	p := healing(t, `{pipeline: p, sources: [{url: 'postgres://u@db/a'}],
		targets: [{name: copy, url: 'postgres://u@db/b'}, {name: audit, url: 'audit+postgres://u@db/c'}]}`)
	for own, want := range map[EditTimes]int64{
		{CreatedMS: 2, ConfigMS: 2}: 0, {CreatedMS: 2, ConfigMS: 7}: 7, {CreatedMS: 5, ConfigMS: 4}: 5,
	} {
		for _, target := range []string{"copy", "audit"} {
			times := map[string]EditTimes{p.End("source").Name: {CreatedMS: 2, ConfigMS: 9}, p.End(target).Name: own}
			if got := editedMSOf(t, p, times, target); got != want {
				t.Errorf("%s with %+v: got %d, want %d", target, own, got, want)
			}
		}
	}
}
