package sink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// rowStep makes a message of each row. The value's first letter is the key, and "-" means no key.
type rowStep struct{}

func (rowStep) Close() error { return nil }

func (rowStep) Apply(_ context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	out := make([]pipe.Outcome, len(in))
	for i := range in {
		out[i].Action = pipe.Replace
		for _, row := range change.Split(in[i]) {
			var m struct{ Data []struct{ V string } }
			if err := json.Unmarshal(row.Value, &m); err != nil {
				return nil, err
			}
			made := kafka.Message{Value: []byte(m.Data[0].V), Headers: row.Headers}
			if made.Value[0] != '-' {
				made.Key = made.Value[:1]
			}
			out[i].Records = append(out[i].Records, made)
		}
	}
	return out, nil
}

// eventJournal is a journal as an exactly-once target of events. It rejects the broken values.
type eventJournal struct {
	connectors.SinkTask
	connectors.Durable
	j *journal
}

func (e eventJournal) Put(ctx context.Context, records []record.Record) (err error) {
	e.j.with(func() {
		for i, r := range slices.Backward(records) {
			if r.Offset < e.j.offsets[connectors.TopicPartition{Topic: r.From(), Partition: r.Partition}] {
				err = fmt.Errorf("%v is before the offset of its partition", r.Value)
				return
			}
			if e.j.broken[fmt.Sprint(r.Value)] {
				err = &connectors.RecordError{Index: i, Err: errors.New("rejected")}
			}
		}
	})
	if err != nil {
		return err
	}
	return e.j.Put(ctx, records)
}

func newEventRig(t *testing.T) *rig {
	r := newRig(t)
	r.task = eventJournal{r.journal, r.journal, r.journal}
	r.deps.Pipeline, r.deps.Settings.Events, r.deps.Settings.ParkRows = "p", true, true
	delete(r.deps.Config, "truncate.enabled")
	r.deps.Signals = &runner.Signals{}
	r.step = &pipe.Options{Plan: pipe.Plan{
		Scale: pipe.Scale{Min: 1, Max: 1},
		Open:  func(context.Context) (pipe.Function, error) { return rowStep{}, nil },
	}}
	return r
}

// sendGroup writes one message with a row for each value.
func (r *rig) sendGroup(table string, values ...string) {
	m := kafka.Message{
		Topic: "s1", Value: []byte(rowStart + strings.Join(values, `"},{"id":"1","v":"`) + rowEnd),
		Headers: []kafka.Header{tableevent.Label{Topic: table, Table: table}.Header()},
	}
	r.must(r.producer.Send(r.t.Context(), []kafka.Message{m, tableevent.Commit("s1")}))
	r.must(r.producer.Commit(r.t.Context()))
}

func TestKeylessChangeAndRenameWaitForParkedKeys(t *testing.T) {
	r := newEventRig(t)
	r.setBroken("x1", true)
	r.start()
	r.send("s1", "a:described:1 b:described:2 .")
	r.sendGroup("a", "x1", "y1", "x2")
	r.sendGroup("a", "-")
	r.sendGroup("b", "x1")
	r.send("s1", "c:described:2 .")
	r.sendGroup("c", "x2")
	r.sendGroup("d", "z1")
	r.has("abcd", "a:y1 d:z1")
	r.reports("waits for the table's suspended rows")
	r.setBroken("x1", false)
	r.start()
	r.has("a", "a:y1 a:x1 a:x2 a:-")
	r.has("bc", "b:x1 c:x2")
}

// TestRandomRejections changes on_error, restarts the task, and loses the answers of commits. Each
// change must arrive once, in the order of its key.
func TestRandomRejections(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	r, random := newEventRig(t), rand.New(rand.NewPCG(seed, 0))
	r.loseEvery = 4 + random.IntN(4)
	var want, broken, rounds []string
	for round := range 8 {
		r.stop()
		r.deps.Settings.ParkRows = random.IntN(4) > 0
		broken = slices.DeleteFunc(broken, func(value string) bool {
			heals := random.IntN(2) == 0
			r.setBroken(value, !heals)
			return heals
		})
		r.start()
		for range 6 {
			table, values := string("ab"[random.IntN(2)]), make([]string, 1+random.IntN(4))
			for i := range values {
				values[i] = fmt.Sprintf("%c%d", 'u'+random.IntN(6), len(want))
				want = append(want, table+":"+values[i])
				if random.IntN(7) == 0 {
					broken = append(broken, values[i])
					r.setBroken(values[i], true)
				}
			}
			r.sendGroup(table, values...)
		}
		r.sendGroup("c", fmt.Sprint("k", round))
		rounds = append(rounds, fmt.Sprint("c:k", round))
		r.has("c", strings.Join(rounds, " "))
	}
	r.with(func() { clear(r.broken) })
	r.start()
	byKey := func(entries []string) []string {
		slices.SortStableFunc(entries, func(a, b string) int { return strings.Compare(a[:3], b[:3]) })
		return entries
	}
	r.await("all changes", strings.Join(byKey(append(want, rounds...)), " "), func() (all []string) {
		r.with(func() { all = slices.Concat(r.commits...) })
		return byKey(all)
	})
}

func TestLimitOfParkedChanges(t *testing.T) {
	var lot parkedKeys
	orders, key := &table{Name: "orders"}, []byte("1")
	for row := range int32(changesPerKeyMax) {
		lot.add(orders, key, parked.Place{Offset: 5, Row: row})
	}
	k := lot.find(orders, key)
	if !lot.isFull(orders, k, 6) || lot.isFull(orders, k, 5) || lot.isFull(orders, nil, 6) {
		t.Error("only a later message of the same key exceeds the limit")
	}
	lot.replace(k, 0, len(k.Changes))
	if notes := lot.unsavedNotes(); !lot.isEmpty() || len(notes) != 1 || notes[0].Value != nil {
		t.Errorf("an empty key leaves the notes %v", notes)
	}
}
