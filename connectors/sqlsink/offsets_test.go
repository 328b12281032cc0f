package sqlsink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

func TestHoldsOffsets(t *testing.T) {
	t.Parallel()
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 5)
		expect := func(name string, next int64, want bool) {
			if got := k.HoldsOffsets(t.Context(), map[connectors.TopicPartition]int64{tp0: next}); got != want {
				t.Errorf("%s: got %v", name, got)
			}
		}
		expect("before the first commit", 0, true)
		if err := put(t, k, ev(simple(), record.OpCreate, 1, "a"), ev(simple(), record.OpCreate, 2, "b")); err != nil {
			t.Fatal(err)
		}
		expect("after a commit", 2, true)
		for _, change := range []string{
			"UPDATE millrace_offsets SET next_offset=1", "UPDATE millrace_offsets SET next_offset=2, epoch=4",
			"UPDATE millrace_offsets SET epoch=6", "DELETE FROM millrace_offsets", "DROP TABLE millrace_offsets",
		} {
			s.exec(t, change)
			expect(change, 2, false)
		}
	})
}
