package migrate

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/kafka"
)

// A run says that Kafka Connect has written nothing only after it has read the topics, however long that takes.
func TestQuietLimitWaitsForReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		at := func(offset int64) map[kafka.TopicPartition]int64 {
			return map[kafka.TopicPartition]int64{{Topic: "orders"}: offset}
		}
		p, pairs := progress{first: at(5), horizon: at(10)}, newPairing(start{}, &Equivalence{})
		for _, step := range []struct {
			offset int64
			want   string
		}{{3, ""}, {6, ""}, {6, "no progress"}, {9, ""}, {10, "has written nothing"}} {
			time.Sleep(behindLimit + time.Second)
			p.take(pairs, read{side: there, next: at(step.offset)})
			if got := p.whyGiveUp(quietLimit); (got == "") != (step.want == "") || !strings.Contains(got, step.want) {
				t.Errorf("at offset %d: got %q, want %q", step.offset, got, step.want)
			}
		}
	})
}
