package snapshot

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"log/slog"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/network/backoff"
)

const (
	worldTable = name("d.t")
	worldTasks = 3
)

var (
	digits     = regexp.MustCompile(`^\d+$`)
	worldShape = &record.Table{Name: "t", Columns: []record.Column{{Name: "id"}, {Name: "version"}}, Key: []int{0}}
	errFenced  = errors.New("fenced")
)

// message is a state of a row. A deleted row has a negative version.
type message struct {
	id, version, task int
	snapshot          bool
}

// world is a database with one table and a broker with transactions, for tasks that the test kills at any step.
type world struct {
	mu     sync.Mutex // guards: the rest
	rows   map[int]int
	log    []message
	topic  []message
	offset []byte
	notes  map[string][]json.RawMessage
	// epochs fence the tasks; kills ends their attempts, and stalls delays their next commit.
	epochs [worldTasks]int
	kills  [worldTasks]context.CancelFunc
	stalls [worldTasks]time.Duration
	// Task 0 commits no post before postsFrom, and no helper connects before dialsFrom.
	postsFrom, dialsFrom time.Time
	// chunkTime is how long a read takes.
	chunkTime time.Duration
	// gaps counts the stored offsets that had a gap, and fences the calls of Fence.
	gaps, fences int
	// narrowedGaps counts the stored offsets with a Gap.Only.
	narrowedGaps int
}

func newWorld() *world {
	w := &world{rows: map[int]int{}, notes: map[string][]json.RawMessage{}}
	for id := range worldRows {
		w.rows[id+1] = 1
	}
	return w
}

func (w *world) with(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) Note(_ context.Context, note string) (value json.RawMessage, _ error) {
	w.with(func() {
		if all := w.notes[note]; len(all) > 0 {
			value = all[len(all)-1]
		}
	})
	return value, nil
}

func (w *world) Follow(ctx context.Context, names []string, seen func(string, json.RawMessage) error) error {
	next := map[string]int{}
	w.with(func() {
		for _, note := range names {
			next[note] = max(0, len(w.notes[note])-1)
		}
	})
	for backoff.Sleep(ctx, rand.N(6*time.Millisecond)) == nil {
		for _, note := range names {
			var news []json.RawMessage
			w.with(func() { news, next[note] = w.notes[note][next[note]:], len(w.notes[note]) })
			for _, value := range news {
				if err := seen(note, value); err != nil {
					return err
				}
			}
		}
	}
	return ctx.Err()
}

func (w *world) Fence(_ context.Context, task int) error {
	w.with(func() { w.epochs[task]++; w.fences++ })
	return nil
}

func (w *world) Paused() bool { return false }

// commit stores a batch after a delay. Like a suspended process, it goes on even if its task was killed meanwhile.
func (w *world) commit(task, epoch int, b *connectors.Batch) (err error) {
	delay := rand.N(2 * time.Millisecond)
	if len(b.Records) > 0 {
		w.with(func() { delay, w.stalls[task] = delay+w.stalls[task], 0 })
	}
	if task == 0 && len(b.Notes) > 0 {
		delay += max(0, time.Until(w.postsFrom))
	}
	time.Sleep(delay)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.epochs[task] != epoch {
		return errFenced
	}
	for _, r := range b.Records {
		e := r.Value.(*record.ChangeEvent)
		w.topic = append(w.topic, message{int(e.After[0].Int()), int(e.After[1].Int()), task, e.Op == record.OpRead})
	}
	for _, note := range b.Notes {
		value, _ := json.Marshal(note.Position)
		key := note.Partition["note"].(string)
		w.notes[key] = append(w.notes[key], value)
	}
	if b.Offset.Position != nil {
		if w.offset, err = json.Marshal(b.Offset.Position); b.Offset.Position[gapsField] != nil {
			w.gaps++
			w.narrowedGaps += bytes.Count(w.offset, []byte(`"only"`))
		}
	}
	return err
}

// attempt runs a task until it is killed or fenced. It returns other errors.
func (w *world) attempt(ctx context.Context, task int) error {
	ctx, kill := context.WithCancel(ctx)
	defer kill()
	var epoch int
	w.with(func() { w.epochs[task]++; epoch, w.kills[task] = w.epochs[task], kill })
	var t cdc.Task
	defer t.Close()
	tc := connectors.SourceContext{Peers: w, Task: task, Tasks: worldTasks}
	start := w.lead
	if task > 0 {
		start = (&Helper[name, place, name]{
			Options: &cdc.Options{Threads: 2}, Named: func(s string) name { return name(s) }, Literal: digits,
			Dial: func(ctx context.Context) (Conn[name, place, name], error) {
				time.Sleep(time.Until(w.dialsFrom))
				return w.dial(ctx)
			},
		}).Start
	}
	err := start(ctx, &t, tc)
	for err == nil {
		var b *connectors.Batch
		if b, err = t.Poll(ctx); err == nil {
			err = w.commit(task, epoch, b)
		}
	}
	if ctx.Err() != nil || errors.Is(err, errFenced) {
		return nil
	}
	return err
}

// stored returns the position and the progress in the stored offset.
func (w *world) stored() (place, Stored, error) {
	var offset map[string]any
	var text []byte
	if w.with(func() { text = w.offset }); text == nil {
		return 0, Begin(true), nil
	}
	if err := json.Unmarshal(text, &offset); err != nil {
		return 0, Stored{}, err
	}
	at, err := Decode(offset, digits)
	return place(offset["at"].(float64)), at, err
}

func (w *world) lead(ctx context.Context, t *cdc.Task, tc connectors.SourceContext) error {
	at, stored, err := w.stored()
	if err != nil {
		return err
	}
	s := &worldStream{world: w, at: at, batch: cdc.NewBatch(), out: cdc.NewOutbox()}
	s.snap = New(Options{Threads: 2, ChunkRows: 10, Logger: slog.New(slog.DiscardHandler)}, s, stored, w.dial)
	if err := s.snap.Share(ctx, tc, digits); err != nil {
		return err
	}
	if stored.Active {
		s.snap.Plan(map[name]Listed{worldTable: {}})
	}
	t.Start(t.Outlive(ctx), s.out.C, s.run, s.snap.Run)
	return nil
}

// worldStream follows the log.
type worldStream struct {
	*world
	snap  *Snapshot[name, place, name]
	at    place
	batch *cdc.Batch
	out   cdc.Outbox
}

func (s *worldStream) InTxn() bool              { return false }
func (s *worldStream) Reached() place           { return s.at }
func (s *worldStream) Emitted() string          { return "" }
func (s *worldStream) Epoch(name) uint64        { return 0 }
func (s *worldStream) Named(n string) name      { return name(n) }
func (s *worldStream) Captured() iter.Seq[name] { return slices.Values([]name{worldTable}) }

func (s *worldStream) Flush(ctx context.Context, idle bool) error {
	if len(s.batch.Records) == 0 && !idle {
		return nil
	}
	b := s.batch
	s.batch = cdc.NewBatch()
	return s.Send(ctx, b)
}

func (s *worldStream) Send(ctx context.Context, b *cdc.Batch) error {
	stored := s.snap.Describe() // before Finish, as the real streams do
	notes, err := s.snap.Finish(ctx, b)
	if err != nil {
		return err
	}
	offset := map[string]any{"at": s.at}
	stored.Encode(offset)
	return s.out.Send(ctx, &connectors.Batch{
		Records: b.Records, Notes: notes, Offset: connectors.Offset{Position: offset},
	})
}

func (s *worldStream) run(ctx context.Context) (err error) {
	for tick := time.Tick(2 * time.Millisecond); err == nil; {
		select {
		case f := <-s.snap.Calls:
			f()
		case <-tick:
			var news []message
			s.with(func() { news = s.log[s.at:] })
			for _, m := range news {
				op := record.OpUpdate
				if m.version < 0 {
					op = record.OpDelete
				}
				s.snap.Touch(worldTable, op, worldShape, m.row())
				s.batch.Add("t", worldShape, record.OpUpdate, nil, m.row(), &record.Source{})
			}
			if s.at += place(len(news)); s.Flush(ctx, false) != nil {
				return ctx.Err()
			}
		case <-ctx.Done():
			return ctx.Err()
		}
		err = s.snap.Emit(ctx)
	}
	return err
}

func (m message) row() record.Row {
	return record.Row{record.Int(int64(m.id)), record.Int(int64(m.version))}
}

// worldConn reads the table. No chunk reaches the limit in within.
type worldConn struct {
	reader
	w *world
}

func (w *world) dial(context.Context) (Conn[name, place, name], error) { return worldConn{w: w}, nil }

func (c worldConn) Table(_ context.Context, id name, _ bool) (*Table[name], error) {
	return &Table[name]{Of: id, Key: 1, Shape: worldShape}, nil
}

func (c worldConn) within(s Span) (rows []message) {
	c.w.with(func() {
		for id, end := number(s.Lo, 0)+1, number(s.Hi, worldRows); id <= end && len(rows) < 100; id++ {
			if c.w.rows[id] > 0 {
				rows = append(rows, message{id: id, version: c.w.rows[id]})
			}
		}
	})
	return rows
}

func (c worldConn) Bound(_ context.Context, _ name, s Span, rows int) ([]string, error) {
	if found := c.within(s); len(found) >= rows {
		return []string{strconv.Itoa(found[rows-1].id)}, nil
	}
	return nil, nil
}

func (c worldConn) Rows(
	_ context.Context, _ name, s Span, _ place, next func() (*cdc.Batch, error),
) (last []string, err error) {
	time.Sleep(c.w.chunkTime)
	for _, m := range c.within(s) {
		b, err := next()
		if err != nil {
			return last, err
		}
		b.Add("t", worldShape, record.OpRead, nil, m.row(), &record.Source{})
		b.Size += ChunkBytes / 8 * min(1, m.id%200/150) * 2 // some chunks are too large, and get cut
		last = []string{strconv.Itoa(m.id)}
	}
	return last, nil
}

func (c worldConn) End(context.Context) (end place, _ error) {
	c.w.with(func() { end = place(len(c.w.log)) })
	return end, nil
}
