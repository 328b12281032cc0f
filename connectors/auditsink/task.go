package auditsink

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
)

// store is where chains are kept.
type store interface {
	// last takes a partition's chain over and returns its last entry; nil: there is none. published is how many entries were published; -1: not known.
	last(ctx context.Context, tp connectors.TopicPartition, published int64) (*Entry, error)
	// append makes entries durable.
	append(ctx context.Context, list []batch) error
	shown() string
	close()
}

// batch is what a flush adds to a chain.
type batch struct {
	tp    connectors.TopicPartition
	first int64
	lines [][]byte
	// records has the index of each line's record in the last Put, or noRecord.
	records []int
}

const noRecord = -1

type task struct {
	tc     connectors.TaskContext
	store  store
	secret []byte
	chains map[connectors.TopicPartition]*chain
	heads  map[string]Head // published; nil: nobody keeps them
	added  int64
	// addsEnumNames means that the messages have the numbers of ENUM and SET values, and entries their names.
	addsEnumNames bool
}

// chain is a partition's.
type chain struct {
	link
	pending batch
}

// Head is the end of a chain as it was published: a note of the connector, named by NoteHead and the chain.
type Head struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	N         int64  `json:"n"`
	Hash      string `json:"hash"`
	// Target is where the chain was written.
	Target string `json:"target"`
}

// NoteHead begins the names of such notes.
const NoteHead = "audit/"

var _ connectors.Durable = (*task)(nil)

// ErrFenced: a newer owner of the same partition writes to this log.
var ErrFenced = errors.New("a newer task has taken over this partition")

// Open implements connectors.SinkTask.
func (t *task) Open(ctx context.Context, tc connectors.TaskContext) error {
	v, problems := spec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	t.tc, t.secret, t.chains = tc, []byte(v.String(Secret)), map[connectors.TopicPartition]*chain{}
	t.addsEnumNames = v.Bool(enumNames) && tc.Config["value.converter.canal.enum.mode"] != "name"
	if v.String(Path) != "" {
		path, err := filepath.Abs(v.String(Path))
		if err != nil {
			return configdef.Errorf("%s: %w", configdef.Ref(Path), err)
		}
		t.store = &files{path: path, rotate: v.Int(RotateBytes), secret: t.secret, open: map[connectors.TopicPartition]*file{}}
	} else {
		db, err := openTable(v.String(URL), v.String(User), v.String(Password), v.String(Table))
		if err != nil {
			return configdef.Errorf("%s: %w", configdef.Ref(URL), err)
		}
		db.secret = t.secret
		t.store = db
		if err := db.create(ctx); err != nil {
			return err
		}
	}
	if tc.Notes == nil {
		return nil
	}
	notes, err := tc.Notes.Load(ctx)
	if err != nil {
		return err
	}
	t.heads, err = Heads(notes)
	return err
}

// Heads reads the published heads out of a connector's notes, by chain.
func Heads(notes map[string]json.RawMessage) (map[string]Head, error) {
	out := map[string]Head{}
	for name, value := range notes {
		if id, ok := strings.CutPrefix(name, NoteHead); ok {
			var h Head
			if err := json.Unmarshal(value, &h); err != nil {
				return nil, fmt.Errorf("cannot store note %s: %w", name, err)
			}
			out[id] = h
		}
	}
	return out, nil
}

// Offsets implements connectors.Durable. It also takes the partitions over: from now on a task with an older epoch can't write (I1).
func (t *task) Offsets(ctx context.Context, partitions []connectors.TopicPartition) (map[connectors.TopicPartition]int64, error) {
	out := map[connectors.TopicPartition]int64{}
	for _, tp := range partitions {
		c, err := t.chain(ctx, tp)
		if err != nil {
			return nil, err
		}
		if c.next >= 0 {
			out[tp] = c.next
		}
	}
	return out, t.Flush(ctx)
}

// chain goes on where the log ends.
func (t *task) chain(ctx context.Context, tp connectors.TopicPartition) (*chain, error) {
	if c := t.chains[tp]; c != nil {
		return c, nil
	}
	var known Head // the longest that was published of this partition, here
	var id string
	published := int64(-1)
	if t.heads != nil {
		published = 0
	}
	for chain, h := range t.heads {
		if h.Topic == tp.Topic && h.Partition == tp.Partition && h.Target == t.store.shown() && h.N > known.N {
			known, id, published = h, chain, h.N
		}
	}
	last, err := t.store.last(ctx, tp, published)
	if err != nil {
		return nil, err
	}
	c := &chain{link: newLink()}
	if last != nil {
		c.link = last.link()
	}
	switch {
	case known.N > 0 && (last == nil || last.Chain != id || last.N < known.N):
		return nil, fmt.Errorf("the audit log of %s-%d in %s had %d entries and now has %d: entries were removed, or the log is on another machine. Keep the existing log, and start a new one in another directory or table",
			tp.Topic, tp.Partition, t.store.shown(), known.N, c.n)
	case last != nil && last.N == known.N && last.Hash != known.Hash:
		return nil, fmt.Errorf("the audit log of %s-%d in %s: entry %d is not the one that the task wrote; run millrace verify audit", tp.Topic, tp.Partition, t.store.shown(), last.N)
	case c.epoch > t.tc.Epoch:
		return nil, fmt.Errorf("partition %s-%d: %w (the newer task has epoch %d, this task has %d)", tp.Topic, tp.Partition, ErrFenced, c.epoch, t.tc.Epoch)
	}
	if t.tc.VoidBelow != nil && c.epoch < t.tc.VoidBelow(tp) {
		c.next = -1
	}
	c.pending = batch{tp: tp, first: c.n + 1}
	if last == nil || last.Epoch != t.tc.Epoch {
		b, err := json.Marshal(Began{Connector: t.tc.Connector, Next: c.next, Keyed: len(t.secret) > 0})
		if err != nil {
			return nil, err
		}
		t.add(c, append([]byte(`,"began":`), b...), noRecord)
	}
	t.chains[tp] = c
	return c, nil
}

func (t *task) add(c *chain, body []byte, index int) {
	c.pending.records = append(c.pending.records, index)
	c.pending.lines = append(c.pending.lines, c.link.add(nil, t.secret, t.tc.Epoch, c.pending.tp.Topic, c.pending.tp.Partition, body))
}

// Put implements connectors.SinkTask.
func (t *task) Put(ctx context.Context, records []record.Record) error {
	had := false
	for i := range records {
		r := &records[i]
		c, err := t.chain(ctx, connectors.TopicPartition{Topic: r.From(), Partition: r.Partition})
		if err != nil {
			return err
		}
		if i == 0 || !sameMessage(&records[i-1], r) {
			had = r.Offset < c.next
		}
		if had {
			continue // it is in the log (I3)
		}
		body, err := recordBody(t.spelled(r), i+1 < len(records) && sameMessage(r, &records[i+1]))
		if err != nil {
			t.forget() // what was put before counts for nothing
			if errors.Is(err, errRows) {
				return err
			}
			return &connectors.RecordError{Index: i, Err: err}
		}
		t.add(c, body, i)
		c.next = r.Offset + 1
	}
	return nil
}

// spelled returns a record as its entry has it.
func (t *task) spelled(r *record.Record) *record.Record {
	message, isMessage := r.Value.([]byte)
	if !isMessage || !t.addsEnumNames {
		return r
	}
	named := *r
	named.Value = change.WithEnumNames(message)
	return &named
}

// sameMessage reports whether two records were made of one message.
func sameMessage(a, b *record.Record) bool {
	return a.Offset == b.Offset && a.Partition == b.Partition && a.From() == b.From()
}

// forget has the next call look at what the log holds.
func (t *task) forget() { clear(t.chains) }

// Flush implements connectors.SinkTask: the entries first, then the chains' heads.
func (t *task) Flush(ctx context.Context) error {
	var list []batch
	for _, c := range t.chains {
		if len(c.pending.lines) > 0 {
			list = append(list, c.pending)
		}
	}
	slices.SortFunc(list, func(a, b batch) int { // tasks that share a table take its locks in one order
		return cmp.Or(strings.Compare(a.tp.Topic, b.tp.Topic), cmp.Compare(a.tp.Partition, b.tp.Partition))
	})
	if len(list) > 0 {
		if err := t.store.append(ctx, list); err != nil {
			t.forget()
			return err
		}
	}
	for _, b := range list {
		t.added += int64(len(slices.DeleteFunc(b.records, func(index int) bool { return index == noRecord })))
		t.chains[b.tp].pending = batch{tp: b.tp, first: b.first + int64(len(b.lines))}
	}
	if err := t.publish(ctx); err != nil {
		return err
	}
	if t.tc.Report != nil {
		t.tc.Report(map[string]string{"entries": strconv.FormatInt(t.added, 10), "log": t.store.shown()})
	}
	return nil
}

// publish writes down where the chains end: what is cut off later is missed.
func (t *task) publish(ctx context.Context) error {
	if t.heads == nil {
		return nil
	}
	fresh := map[string]Head{}
	var notes []connectors.Note
	for tp, c := range t.chains {
		if t.heads[c.link.chain].N == c.n {
			continue
		}
		h := Head{Topic: tp.Topic, Partition: tp.Partition, N: c.n, Hash: c.hash, Target: t.store.shown()}
		b, err := json.Marshal(h)
		if err != nil {
			return err
		}
		fresh[c.link.chain] = h
		notes = append(notes, connectors.Note{Name: NoteHead + c.link.chain, Value: b})
	}
	if len(notes) == 0 {
		return nil
	}
	if err := t.tc.Notes.Save(ctx, notes...); err != nil {
		return err
	}
	maps.Copy(t.heads, fresh)
	return nil
}

// Close implements connectors.SinkTask.
func (t *task) Close() error {
	if t.store != nil {
		t.store.close()
	}
	return nil
}
