package parked

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/millrace/millrace/internal/kafka"
)

func fetched(m kafka.Message) *kafka.Fetched {
	return &kafka.Fetched{Value: m.Value, Headers: m.Headers}
}

// A task deletes the entries before the first waiting change, so a log must restore from there too.
func TestRestore(t *testing.T) {
	t.Parallel()
	log := NewLog("out", "secret")
	row := kafka.Fetched{Key: []byte("4711"), Value: []byte("ann@example.com"), Offset: -1}
	var entries []kafka.Message
	add := func(id QueueID) int64 {
		entry := log.Append(id, row, 0)
		number := log.last
		entries = append(entries, entry, log.Status(log.Get(id)))
		return number
	}
	pass := func(id QueueID, number int64) {
		q := log.Get(id)
		q.Done, q.Waiting = number, q.Waiting-1
		entries = append(entries, log.Status(q))
	}
	table, key := QueueID{Table: "s.t"}, QueueID{Table: "s.t", Key: "k"}
	first, second := add(key), add(table)
	waiting := len(entries)
	add(table)
	pass(key, first)
	pass(table, second)
	for start := range waiting + 1 {
		restored := NewLog("out", "secret")
		for _, m := range entries[start:] {
			e, err := restored.Decode(fetched(m))
			if err != nil || e.Message != nil && !reflect.DeepEqual(*e.Message, row) {
				t.Fatalf("%+v: %v", e, err)
			}
			restored.restore(e)
		}
		if !reflect.DeepEqual(restored.Tables, log.Tables) || restored.last != log.last {
			t.Errorf("from entry %d: %+v", start, restored.Queues())
		}
	}
	if bytes.Contains(entries[0].Value, row.Value) || bytes.Contains(entries[0].Headers[0].Value, []byte("s.t")) {
		t.Error("an entry is not encrypted")
	}
	if _, err := NewLog("out", "other").Decode(fetched(entries[0])); err == nil {
		t.Error("another secret reads an entry")
	}
}
