package sink

import (
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

const (
	// keptBytesMax bounds the memory of all kept calls (I8). Further calls are repeated.
	keptBytesMax = 64 << 20
	// keptKeyBytes is about the memory of one key.
	keptKeyBytes = 80
	// anyKey is the key of a message that may affect any row of its table.
	anyKey dispatch.Key = 0
)

// keptCalls remembers the messages of held tables that a function target has already handled, because
// calls may cost money. A new call cancels the later kept calls of its keys, so the service always
// ends with a key's newest change (I4).
//
// It belongs to the loop's goroutine. A nil keptCalls keeps nothing.
type keptCalls struct {
	tableOf func(*kafka.Fetched) *table
	orderOf func(*kafka.Fetched) dispatch.Order
	tables  map[*table]*keptTable
	// bytes includes the calls that have left since the last sweep.
	bytes   int
	sweptAt time.Time
}

// keptTable has the kept calls of one table. byKey may still list offsets that byOffset has lost.
type keptTable struct {
	byOffset map[int64]*keptCall
	byKey    map[dispatch.Key][]int64
}

type keptCall struct {
	keys []dispatch.Key
	// state is calling, answered, or uncalled if the message needs another call.
	state  callState
	action pipe.Action
	// records are the results of built-in steps, or the single rows of the message.
	records []kafka.Message
	bytes   int
}

// end notes the outcome of a call, which may be nil.
func (k *keptCalls) end(c *keptCall, o *pipe.Outcome) {
	switch {
	case c == nil:
	case o.Action == pipe.Fail || k.bytes >= keptBytesMax:
		c.state = uncalled
	default:
		c.state, c.action = answered, o.Action
		for _, m := range o.Records {
			m.Key, m.Value, m.Headers = slices.Clone(m.Key), slices.Clone(m.Value), cloneHeaders(m.Headers)
			size := len(m.Key) + len(m.Value) + messageOverhead
			c.records, c.bytes, k.bytes = append(c.records, m), c.bytes+size, k.bytes+size
		}
	}
}

func (l *loop) newKeptCalls() *keptCalls {
	orderOf := l.function.DestinationOrder()
	if orderOf == nil {
		return nil
	}
	return &keptCalls{tableOf: l.tables.tableOf, orderOf: orderOf, tables: map[*table]*keptTable{}}
}

// add returns an open call for a message, or nil if it cannot be kept.
func (k *keptCalls) add(m *kafka.Fetched) *keptCall {
	if k == nil || k.bytes >= keptBytesMax {
		return nil
	}
	t := k.tableOf(m)
	if t == nil || tableevent.Is(m) {
		return nil
	}
	order := k.orderOf(m)
	c := &keptCall{keys: order.Keys, state: calling, bytes: messageOverhead + keptKeyBytes*len(order.Keys)}
	if order.FencesTable || len(order.Keys) == 0 {
		c.keys = []dispatch.Key{anyKey}
	}
	if k.tables[t] == nil {
		k.tables[t] = &keptTable{byOffset: map[int64]*keptCall{}, byKey: map[dispatch.Key][]int64{}}
	}
	k.tables[t].byOffset[m.Offset] = c
	k.index(k.tables[t], m.Offset)
	return c
}

func (k *keptCalls) index(kept *keptTable, offset int64) {
	for _, key := range kept.byOffset[offset].keys {
		kept.byKey[key] = append(kept.byKey[key], offset)
	}
	k.bytes += kept.byOffset[offset].bytes
}

func (k *keptCalls) isEmpty() bool { return k == nil || len(k.tables) == 0 }

// claim returns how far a message is with the function. If it is uncalled, the caller must call it.
// A table's messages must be claimed in order.
func (k *keptCalls) claim(m *kafka.Fetched) (callState, pipe.Outcome) {
	if k.isEmpty() {
		return uncalled, pipe.Outcome{}
	}
	if tableevent.Is(m) && k.orderOf(m).Fence { // after a rename, two tables have the same rows
		clear(k.tables)
		k.bytes = 0
	}
	kept := k.tables[k.tableOf(m)]
	if kept == nil {
		return uncalled, pipe.Outcome{}
	}
	c := kept.byOffset[m.Offset]
	if c == nil || c.state == uncalled {
		kept.cancelFrom(m.Offset, k.orderOf(m))
		return uncalled, pipe.Outcome{}
	}
	if c.state == answered {
		delete(kept.byOffset, m.Offset)
	}
	return c.state, pipe.Outcome{Action: c.action, Records: c.records}
}

// cancelFrom forgets the calls that must follow a new call at an offset.
func (t *keptTable) cancelFrom(from int64, order dispatch.Order) {
	if order.FencesTable {
		maps.DeleteFunc(t.byOffset, func(offset int64, _ *keptCall) bool { return offset >= from })
		return
	}
	for _, key := range append(order.Keys, anyKey) {
		if offsets, ok := t.byKey[key]; ok {
			t.byKey[key] = slices.DeleteFunc(offsets, func(offset int64) bool {
				if offset >= from {
					delete(t.byOffset, offset)
				}
				return t.byOffset[offset] == nil
			})
		}
	}
}

// sweep frees the calls that no reading will claim, at most once a second. done has the offsets of
// the normal reading.
func (k *keptCalls) sweep(done map[kafka.TopicPartition]int64) {
	if k == nil || time.Since(k.sweptAt) < time.Second {
		return
	}
	k.bytes, k.sweptAt = 0, time.Now()
	for t, kept := range k.tables {
		next := done[t.tp]
		if h := t.openHold(); h != nil {
			next = min(next, h.Next)
		}
		clear(kept.byKey)
		for offset, c := range kept.byOffset {
			if offset < next || c.state == uncalled {
				delete(kept.byOffset, offset)
			} else {
				k.index(kept, offset)
			}
		}
		if len(kept.byOffset) == 0 {
			delete(k.tables, t)
		}
	}
}
