package sink

import (
	"log/slog"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/runner"
)

func TestMarkersFollowDurableSyncs(t *testing.T) {
	c := newCatalog(runner.Deps{Progress: runner.NewProgress()}, nil, store{})
	c.streams["s"] = true
	for offset, e := range []connectors.TableEvent{
		{Token: 5, Order: 1, Gap: "g"}, {Token: 4, Cause: "changes wait"}, {Token: 6, Order: 2},
	} {
		e.Connector = "src"
		c.expectSync(&kafka.Fetched{Offset: int64(offset)}, &tableevent.Event{TableEvent: e})
	}
	check := func(durable int64, want *clusterv1.Marker) {
		t.Helper()
		c.report(func(kafka.TopicPartition) int64 { return durable })
		if got := c.Progress.Message().GetStreams().GetMarkers()["src"]; !proto.Equal(got, want) {
			t.Errorf("the marker at offset %d is %v, want %v", durable, got, want)
		}
	}
	check(0, nil)
	check(2, &clusterv1.Marker{Passed: 5, Checked: 5, Overtaking: 4, Order: 1, Gap: "g"})
	c.noteSkippedCheck()
	check(3, &clusterv1.Marker{Passed: 6, Checked: 5, Overtaking: 4, Order: 2})
	c.noteCheck()
	check(3, &clusterv1.Marker{Passed: 6, Checked: 6, Overtaking: 4, Order: 2})

	c.Logger = slog.New(slog.DiscardHandler)
	c.Opening() // a new attempt forgets the findings
	check(3, nil)
}
