package notifysink

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// maxKeys bounds what is known of dedup.key: the oldest go first.
const maxKeys = 100_000

// memory is what was told and when. It is in the connector's notes, too, so that it outlives the task.
type memory struct {
	marks  map[connectors.TopicPartition]mark
	keys   map[string]int64 // when a message was sent for them, ms
	order  []sentKey        // oldest first; some may have come again since
	window time.Duration
	times  []int64         // of the last messages, ms
	events map[string]bool // topics that have change events, not plain rows
}

type sentKey struct {
	key string
	at  int64
}

// mark is the last event that was told of. A record before it that is newer is of a topic that was made anew.
type mark struct {
	Offset int64 `json:"offset"`
	// Row of the message, for one may hold several.
	Row   int    `json:"row"`
	Stamp int64  `json:"timestamp"`
	Epoch uint64 `json:"epoch"`
	// Events: the topic has change events, so its tombstones say nothing new.
	Events bool `json:"events"`
}

// The notes' names: "told/<topic>/<partition>", "quiet/<key>" and "rate".
const (
	noteTold  = "told/"
	noteQuiet = "quiet/"
	noteRate  = "rate"
)

type quietNote struct {
	At    int64  `json:"at"`
	Epoch uint64 `json:"epoch,omitempty"`
}

type rateNote struct {
	Times []int64 `json:"times"`
}

// load reads the notes.
func (m *memory) load(ctx context.Context, tc connectors.TaskContext, window time.Duration) error {
	m.marks, m.keys, m.window, m.events = map[connectors.TopicPartition]mark{}, map[string]int64{}, window, map[string]bool{}
	if tc.Notes == nil {
		return nil
	}
	found, err := tc.Notes.Load(ctx)
	if err != nil {
		return err
	}
	replayed := replayEpoch(tc)
	for name, value := range found {
		var err error
		if place, ok := strings.CutPrefix(name, noteTold); ok {
			var k mark
			tp := connectors.TopicPartition{}
			at := strings.LastIndexByte(place, '/')
			tp.Topic = place[:max(at, 0)]
			if _, err = fmt.Sscan(place[at+1:], &tp.Partition); err == nil {
				err = json.Unmarshal(value, &k)
			}
			m.events[tp.Topic] = m.events[tp.Topic] || k.Events
			if tc.VoidBelow == nil || k.Epoch >= tc.VoidBelow(tp) {
				m.marks[tp] = k
			}
		} else if key, ok := strings.CutPrefix(name, noteQuiet); ok {
			var q quietNote
			err = json.Unmarshal(value, &q)
			if q.Epoch < replayed { // the first message must not suppress its replay
				q.At = 0
			}
			m.keys[key] = q.At
			m.order = append(m.order, sentKey{key, q.At})
		} else if name == noteRate {
			var r rateNote
			err = json.Unmarshal(value, &r)
			m.times = r.Times
		}
		if err != nil {
			return fmt.Errorf("cannot store note %s: %w", name, err)
		}
	}
	slices.SortFunc(m.order, func(a, b sentKey) int { return cmp.Compare(a.at, b.at) })
	return nil
}

// replayEpoch returns the epoch of a pipeline's last replay for the sink, or 0.
func replayEpoch(tc connectors.TaskContext) uint64 {
	if tc.VoidBelow == nil || tc.Config["stream.events"] != "true" {
		return 0
	}
	topic, _, _ := strings.Cut(tc.Config["topics"], ",") // a replay moves the offsets of all topics
	return tc.VoidBelow(connectors.TopicPartition{Topic: topic})
}

// told reports whether people know already of a row of a record.
func (m *memory) told(r *record.Record, row int) bool {
	k, ok := m.marks[connectors.TopicPartition{Topic: r.From(), Partition: r.Partition}]
	return ok && (r.Offset < k.Offset || r.Offset == k.Offset && row <= k.Row) && r.TimestampMS <= k.Stamp
}

// repeats reports whether a delete is a tombstone behind the delete that it repeats.
func (m *memory) repeats(topic string, c *record.ChangeEvent) bool {
	if c.Table == nil {
		return false
	}
	if c.Table.Database != "" {
		m.events[topic] = true
	}
	return c.Op == record.OpDelete && c.Table.Database == "" && m.events[topic]
}

// quiet reports whether a message was sent for a key within the window.
func (m *memory) quiet(key string, now time.Time) bool {
	at, ok := m.keys[key]
	return ok && now.UnixMilli()-at < m.window.Milliseconds()
}

// sent counts a message towards the limits.
func (m *memory) sent(limits []limit, now time.Time) {
	if len(limits) == 0 {
		return
	}
	most := 0
	for _, l := range limits {
		most = max(most, l.n)
	}
	m.times = append(m.times, now.UnixMilli())
	m.times = m.times[max(0, len(m.times)-most):]
}

// wait is how long the limits have the next message wait.
func (m *memory) wait(limits []limit, now time.Time) time.Duration {
	var d time.Duration
	for _, l := range limits {
		if i := len(m.times) - l.n; i >= 0 {
			d = max(d, time.UnixMilli(m.times[i]).Add(l.per).Sub(now))
		}
	}
	return d
}

// note takes in what was told, and returns the notes to save. The keys come first: should only they be saved, the event comes again and is quiet.
func (m *memory) note(items []item, epoch uint64, now time.Time) []connectors.Note {
	var out []connectors.Note
	add := func(name string, v any) {
		b, _ := json.Marshal(v) // numbers always encode
		out = append(out, connectors.Note{Name: name, Value: b})
	}
	at := now.UnixMilli()
	fresh := map[connectors.TopicPartition]mark{}
	for _, it := range items {
		if it.key != "" {
			m.keys[it.key] = at
			m.order = append(m.order, sentKey{it.key, at})
			add(noteQuiet+it.key, quietNote{at, epoch})
		}
		tp := connectors.TopicPartition{Topic: it.event.Topic, Partition: it.partition}
		if tp.Partition >= connectors.RetryPartitions { // parked changes come in any order
			continue
		}
		fresh[tp] = mark{Offset: it.event.Offset, Row: it.row, Stamp: max(m.marks[tp].Stamp, fresh[tp].Stamp, it.stamp), Epoch: epoch, Events: m.events[tp.Topic]}
	}
	for len(m.order) > 0 { // what is over is forgotten, here and in the notes
		old := m.order[0]
		if len(m.order) <= maxKeys && at-old.at < m.window.Milliseconds() {
			break
		}
		m.order = m.order[1:]
		if m.keys[old.key] == old.at {
			delete(m.keys, old.key)
			out = append(out, connectors.Note{Name: noteQuiet + old.key})
		}
	}
	for tp, k := range fresh {
		m.marks[tp] = k
		add(fmt.Sprintf("%s%s/%d", noteTold, tp.Topic, tp.Partition), k)
	}
	if len(m.times) > 0 {
		add(noteRate, rateNote{m.times})
	}
	return out
}
