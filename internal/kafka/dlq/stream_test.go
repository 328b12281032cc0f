package dlq

import (
	"testing"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// A dead letter of a stream gets its label back, but only in the topic that it came from.
func TestReplayIntoStream(t *testing.T) {
	letter := Of(kafka.Fetched{Value: []byte("{}"), Headers: []kafka.Header{
		{Key: tableevent.FormerStreamHeader, Value: []byte("p.shop.t\x00shop.t")},
		{Key: Prefix + "topic", Value: []byte("all")},
		{Key: Prefix + "offset", Value: []byte("3")},
	}})
	for target, want := range map[string]bool{"": true, "elsewhere": false} {
		m, err := (&Replay{Target: target}).message(letter)
		if err != nil || tableevent.Has(m.Headers, tableevent.StreamHeader) != want {
			t.Errorf("target %q: headers %q, %v", target, m.Headers, err)
		}
	}
}
