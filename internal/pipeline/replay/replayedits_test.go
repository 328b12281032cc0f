package replay

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/rewind"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

type editedCluster struct {
	stored.Cluster
	times map[string]stored.EditTimes
}

func (c editedCluster) EditTimes(connector string) stored.EditTimes { return c.times[connector] }

// tableLog has a loaded row at each offset, of the table with that letter. Its time is its offset.
type tableLog string

func (tableLog) OffsetAt(_ context.Context, ms int64) (int64, error) { return ms, nil }

func (l tableLog) Read(_ context.Context, from, to int64, visit func(*kafka.Fetched) bool) error {
	for at := from; at < to; at++ {
		label := tableevent.Label{Table: "public." + string(l[at])}
		headers := []kafka.Header{label.Header(), {Key: tableevent.SnapshotHeader}}
		if !visit(&kafka.Fetched{Offset: at, Value: []byte("{}"), Headers: headers}) {
			break
		}
	}
	return nil
}

func TestReplayStopsAtEdits(t *testing.T) {
	for name, c := range map[string]struct {
		feed         *stored.Feed
		source, sink stored.EditTimes
		gap          string
		start        int64
	}{
		"a new login":            {feed: &stored.Feed{}, source: stored.EditTimes{ConfigMS: 5}},
		"a shared function":      {feed: &stored.Feed{}, source: stored.EditTimes{FunctionMS: 5}, gap: gapFunction, start: 5},
		"the receiving function": {feed: &stored.Feed{}, sink: stored.EditTimes{FunctionMS: 5}},
		"an unrecorded edit":     {feed: &stored.Feed{UnrecordedMS: 5}, gap: gapUnrecorded, start: 5},
		"a later target":         {feed: &stored.Feed{JoinedMS: 4, UnrecordedMS: 4}, gap: gapJoined, start: 4},
	} {
		p := fixture.Healing(t, strings.Replace(fixture.HidingFile, "name: h", "name: h, origins: [log, load]", 1))
		d, err := definition.Define(p.Spec)
		if err != nil {
			t.Fatal(err)
		}
		sink := p.End("h")
		p.Feeds = map[string]stored.Feed{sink.Name: *c.feed}
		cluster := editedCluster{times: map[string]stored.EditTimes{p.End("source").Name: c.source, sink.Name: c.sink}}
		for _, across := range []bool{false, true} {
			if across && c.gap != gapJoined {
				c.start, c.gap = 0, ""
			}
			pl := newReplayPlanner(cluster, p, d.Target("h"), time.UnixMilli(0), across)
			start, err := pl.startIn(t.Context(), "topic", &rewind.Stream{Log: tableLog("aaacaaaa"), End: 8})
			if err != nil || start != c.start || pl.gap != c.gap {
				t.Errorf("%s, across edits %v: got %d, %q, %v", name, across, start, pl.gap, err)
			}
		}
	}
}
