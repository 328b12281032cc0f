package deadletter

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/internal/kafka"
)

// With errors.tolerance=none, only a record from the connector's own queue returns to the queue.
func TestReplayedRecordFailsAgain(t *testing.T) {
	t.Parallel()
	for queue, returns := range map[string]bool{"my-aside": true, "my": false, "": false} {
		var r kafka.Fetched
		r.Headers = []kafka.Header{{Key: ReplayedHeader, Value: []byte("my-aside-0@7")}}
		letter, err := Policy{Topic: queue}.Handle(r, StagePut, errors.New("still bad"))
		if (letter != nil) != returns || (err == nil) != returns {
			t.Errorf("queue %q: letter %v, error %v", queue, letter, err)
		}
	}
}
