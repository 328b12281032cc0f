package sink

import (
	"testing"

	"github.com/millrace/millrace/internal/kafka"
)

// newTestCatcher returns the catcher of newTestHolder's hold. The normal reading is at offset 10.
func newTestCatcher() (*catcher, *table, *hold) {
	hr, h := newTestHolder()
	t := hr.tables.tableOf(streamMessage("a", h.From))
	offsets := &offsetKeeper{done: map[kafka.TopicPartition]int64{t.tp: 10}}
	return &catcher{Deps: hr.Deps, tables: hr.tables, holder: hr, offsets: offsets}, t, h
}

func TestHoldClosesAtTheNormalReading(t *testing.T) {
	for _, want := range []struct {
		name                string
		stop, reached, next int64
		more, closed        bool
	}{
		{name: "outside the catch-up", stop: 0, reached: 10, next: 5},
		{name: "on its way", stop: endless, reached: 8, next: 8, more: true},
		{name: "failed again", stop: 7, reached: 10, next: 7},
		{name: "read beyond the normal reading", stop: endless, reached: 12, next: 10, closed: true},
	} {
		c, a, h := newTestCatcher()
		h.stop = want.stop
		more := c.advanceHolds(map[kafka.TopicPartition]int64{a.tp: want.reached})
		if more != want.more || h.Next != want.next || h.Closed != want.closed {
			t.Errorf("%s: more is %v, and the hold is %+v", want.name, more, h)
		}
	}
}

func TestOnlyAReloadReplacesDeletedRecords(t *testing.T) {
	c, a, h := newTestCatcher()
	c.tables.Config = map[string]string{"truncate.enabled": "true"}
	c.heal(a, 7)
	if !h.lost || h.Next != 5 {
		t.Errorf("without a reload, the hold is %+v", h)
	}
	a.Reloaded = 9
	c.heal(a, 7)
	if h.lost || h.Next != 8 {
		t.Errorf("with a reload from offset 8, the hold is %+v", h)
	}
}

func TestPortionCountsOnlyHeldRows(t *testing.T) {
	c, _, h := newTestCatcher()
	c.holder.catching, h.stop, c.portion.doublings = true, endless, 1
	var msgs []kafka.Fetched
	for i, table := range []string{"a", "b", "b", "a", "a"} {
		msgs = append(msgs, *streamMessage(table, h.From+int64(i)))
	}
	if got := c.cutPortion(msgs); got != 4 {
		t.Errorf("two held rows take %d messages, want 4", got)
	}
}
