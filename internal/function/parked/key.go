package parked

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
)

// A sink of events has no topic for its parked changes. They stay in its input, and the sink stores
// their places in one note for each key.

// KeyNote begins the names of the notes that hold a Key.
const KeyNote = "parked-key/"

// TableNote begins the names of a sink's notes of tables. The topic, a slash and the table follow.
const TableNote = "stream-table/"

// Place locates a change in a stream topic. It does not depend on the sink's steps, so a user can
// correct them while the change waits.
type Place struct {
	Offset int64 `json:"o"`
	// Row is the index among the message's rows.
	Row int32 `json:"r,omitempty"`
	// Part counts from 1 if the steps make several records of the row. 0 means the whole row.
	Part int32 `json:"p,omitempty"`
}

// Compare orders places. A whole row equals each of its parts.
func (p Place) Compare(other Place) int {
	order := cmp.Or(cmp.Compare(p.Offset, other.Offset), cmp.Compare(p.Row, other.Row))
	if order != 0 || p.Part == 0 || other.Part == 0 {
		return order
	}
	return cmp.Compare(p.Part, other.Part)
}

// Change is a parked change of a sink.
type Change struct {
	Place
	// Partition is the virtual partition of a retry whose result is unknown, or 0.
	Partition int32 `json:"v,omitempty"`
}

// Key has the parked changes of one message key, in order.
type Key struct {
	Topic string `json:"topic"`
	Table string `json:"table"`
	Hash  string `json:"hash"`
	// Row and Cause describe the failure of the first change. Cause is empty while the key catches up.
	Row     string   `json:"row"`
	Cause   string   `json:"cause"`
	SinceMS int64    `json:"since_ms"`
	Changes []Change `json:"changes"`
	// Busy is true if Cause may be no fault of the row.
	Busy bool `json:"busy,omitempty"`
}

// Note returns the name of the key's note.
func (k *Key) Note() string { return KeyNote + k.Topic + "/" + k.Table + "/" + k.Hash }

// Find returns the index that a change has or would have.
func (k *Key) Find(p Place) (index int, found bool) {
	return slices.BinarySearchFunc(k.Changes, p, Change.Compare)
}

// QueuesOfSink returns the parked keys in a sink's notes, sorted by table and age.
func QueuesOfSink(notes map[string]json.RawMessage, topics []string) (all []*Queue) {
	for name, value := range notes {
		var k Key
		if strings.HasPrefix(name, KeyNote) && json.Unmarshal(value, &k) == nil && slices.Contains(topics, k.Topic) {
			all = append(all, &Queue{
				Table: k.Table, Key: k.Hash, Row: k.Row, Cause: k.Cause, SinceMS: k.SinceMS,
				Waiting: int64(len(k.Changes)),
			})
		}
	}
	slices.SortFunc(all, func(a, b *Queue) int {
		return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.SinceMS, b.SinceMS), cmp.Compare(a.Row, b.Row))
	})
	return all
}

// HeldRow returns the key and the time of the row at which a sink holds a table, if the
// sink's notes have them.
func HeldRow(notes map[string]json.RawMessage, topics []string, table string) (row string, sinceMS int64) {
	for _, topic := range topics {
		if h := ReadSinkTable(notes, topic, table).OpenHold(); h != nil {
			return h.Row, h.SinceMS
		}
	}
	return "", 0
}
