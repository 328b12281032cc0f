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
	// A digit is a change with that transaction id, r a result without an id, | a commit mark,
	// and ( and ) are the events of a truncation.
	for stream, want := range map[string][]int64{
		"11223|":   {1, 3, 5},
		"12r|34|":  {3, 4, 6},
		"r12|":     {3},
		"11|12":    {2},
		"1|22|333": {1, 4},
		"12()34|":  {0, 4, 6},
		"1(23)45|": {5, 7},
		"12)34|":   {3, 5},
	} {
		var msgs []kafka.Fetched
		for offset, kind := range strings.Split(stream, "") {
			m := kafka.Message{Topic: "s", Value: []byte("{}")}
			m.Headers = []kafka.Header{tableevent.Label{Topic: "t", Table: "d.t"}.Header()}
			switch kind {
			case "|":
				m = tableevent.Commit("s")
			case "(":
				m = truncationEvent(t, m, connectors.TableReloadBegun)
			case ")":
				m = truncationEvent(t, m, connectors.TableReloadEnded)
			case "r":
			default:
				m.Headers = append(m.Headers, kafka.Header{Key: tableevent.TransactionHeader, Value: []byte(kind)})
			}
			msgs = append(msgs, kafka.Fetched{Topic: "s", Value: m.Value, Headers: m.Headers, Offset: int64(offset)})
		}
		msgs, seams := (&sequencer{bytesMax: 1 << 20}).order(msgs)
		got := commitPoints(msgs, withTransactionEnds(msgs, seams))[connectors.TopicPartition{Topic: "s"}]
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", stream, got, want)
		}
	}
}

func truncationEvent(t *testing.T, m kafka.Message, kind connectors.TableEventKind) kafka.Message {
	e := tableevent.Event{Kind: kind, Name: "d.t", Reload: "r", Cause: "truncate"}
	headers, err := e.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return kafka.Message{Headers: append(headers, m.Headers...)}
}

func TestUntilCommit(t *testing.T) {
	seams := []seam{inSmall, between, between, inSmall, between, inSmall}
	if open, closed := untilCommit(seams, true), untilCommit(seams, false); open != 2 || closed != 5 {
		t.Errorf("an open transaction takes %d messages, and a new batch %d", open, closed)
	}
}
