package watch

import (
	"maps"
	"testing"
	"time"
)

func TestTrimmerKeepsWhatReadersMayNeed(t *testing.T) {
	t.Parallel()
	var trimmer trimmer
	type offsets = map[string]int64
	for i, step := range []struct{ passed, want offsets }{
		{offsets{"a": 100, "b": 100, "c": 100}, nil},
		{offsets{"a": 200, "b": 50}, nil},
		{offsets{"a": 300, "b": 300, "c": 300}, offsets{"a": 99, "b": 49}},
		{offsets{"a": 400}, offsets{"a": 199}},
	} {
		if got := trimmer.due(mark{time.Unix(int64(i), 0), step.passed}, 2*time.Second); !maps.Equal(got, step.want) {
			t.Errorf("step %d: %v, want %v", i, got, step.want)
		}
	}
}
