package kafka

import (
	"testing"
	"time"
)

func TestOnlyIdleConsumersFetchLong(t *testing.T) {
	const short = 500 * time.Millisecond
	for name, c := range map[string]struct {
		assignsOnce bool
		second      part
		want        time.Duration
	}{
		"idle":                  {true, part{next: 7, high: 7}, idleWait},
		"may be assigned again": {false, part{next: 7, high: 7}, short},
		"end is unknown":        {true, part{next: 7, high: -1}, short},
		"on two brokers":        {true, part{next: 7, high: 7, broker: 1}, short},
	} {
		k := &Consumer{
			opts:  ConsumerOptions{MaxWait: short, AssignsOnce: c.assignsOnce},
			parts: map[TopicPartition]*part{{"t", 0}: {}, {"t", 1}: &c.second},
		}
		if request, _ := k.request(0); int64(request.MaxWaitTime) != c.want.Milliseconds() {
			t.Errorf("%s: the fetch waits %d ms, want %v", name, request.MaxWaitTime, c.want)
		}
	}
}
