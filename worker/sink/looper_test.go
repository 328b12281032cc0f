package sink

import (
	"testing"

	"github.com/millrace/millrace/internal/kafka"
)

// A plugin may reject a record after its batch has left memory. The dead letter still has the topic's bytes.
func TestRestoreReadsAgain(t *testing.T) {
	d, a, in := bench(t)
	m := kafka.Fetched{Topic: in.Topic, Offset: 3, Value: []byte("what the plugin got")}
	j := &rejecter{Deps: d, admin: a, batch: &batch{}}
	if err := j.restore(t.Context(), &m); err != nil || string(m.Value) != "3" {
		t.Errorf("got %q, %v", m.Value, err)
	}
}
