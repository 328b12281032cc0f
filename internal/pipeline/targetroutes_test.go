package pipeline

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/revision"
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
		cluster, old := &memoryCluster{t: t}, fixture.Healing(t, fixture.ReplayFile)
		old.Feeds = stored.NextFeeds(nil, old, time.Time{}, nil)
		cluster.put(old)
		edit, err := revision.NewReviser(cluster).Prepare(t.Context(),
			fixture.Parse(t, strings.Replace(fixture.ReplayFile, c.old, c.next, 1)))
		if err != nil {
			t.Fatal(err)
		}
		edit.Next.Feeds = stored.NextFeeds(old, edit.Next, time.UnixMilli(5), func([]stored.Member) stored.Offsets {
			return stored.Offsets{}
		})
		if got := editedMSOf(t, edit.Next, nil, c.target); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
