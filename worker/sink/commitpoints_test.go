package sink

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

func TestCommitPoints(t *testing.T) {
	// A digit is a change with that transaction id, r a result without an id, and | a commit mark.
	for stream, want := range map[string][]int64{
		"11223|":   {1, 3, 5},
		"12r|34|":  {3, 4, 6},
		"r12|":     {3},
		"11|12":    {2},
		"1|22|333": {1, 4},
	} {
		var msgs []kafka.Fetched
		for offset, kind := range strings.Split(stream, "") {
			m := kafka.Message{Topic: "s", Value: []byte("{}")}
			m.Headers = []kafka.Header{tableevent.Label{Topic: "t", Table: "d.t"}.Header()}
			if kind == "|" {
				m = tableevent.Commit("s")
			} else if kind != "r" {
				m.Headers = append(m.Headers, kafka.Header{Key: tableevent.TransactionHeader, Value: []byte(kind)})
			}
			msgs = append(msgs, kafka.Fetched{Topic: "s", Value: m.Value, Headers: m.Headers, Offset: int64(offset)})
		}
		got := commitPoints((&sequencer{bytesMax: 1 << 20}).order(msgs))[connectors.TopicPartition{Topic: "s"}]
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", stream, got, want)
		}
	}
}
