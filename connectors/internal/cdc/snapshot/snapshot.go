package snapshot

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"log/slog"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// Name names a table. String is what offsets and signals have.
type Name interface {
	comparable
	fmt.Stringer
}

// Place is a place of the log.
type Place[P any] interface{ Compare(other P) int }

// Log is who follows the log. Its methods are called on its own goroutine.
type Log[K Name, P Place[P]] interface {
	// InTxn reports whether a transaction has begun and not ended.
	InTxn() bool
	// Reached is the furthest place up to which all is handled.
	Reached() P
	// Emitted describes the transactions that the stream has emitted, and Reached, for Conn.See.
	Emitted() string
	// Epoch grows with each change of a table's shape.
	Epoch(table K) uint64
	// Named is the table whose String is name.
	Named(name string) K
	// Captured are the tables that signals may name.
	Captured() iter.Seq[K]
	// Flush hands on what was gathered; idle: also a new position without records.
	Flush(ctx context.Context, idle bool) error
	// Send hands on a batch by itself, with the position that is now.
	Send(ctx context.Context, b *cdc.Batch) error
}

// tableNames is the part of a Log that names tables.
type tableNames[K Name] interface {
	Named(name string) K
	Captured() iter.Seq[K]
}

// Options of a Snapshot.
type Options struct {
	// Threads is how many tables, and parts of one, are read at a time; ChunkRows how many rows a part has at the most.
	Threads, ChunkRows int
	// RowsPerSecond limits all readers together. 0 means no limit.
	RowsPerSecond int
	// Only: nothing comes behind the initial snapshot.
	Only   bool
	Logger *slog.Logger
	// Findings is TaskContext.SetFindings. Without it, stale tables are logged.
	Findings func(check string, findings ...connectors.Finding)
	Mark     cdc.Marker
}

// Snapshot reads tables. K names them, P is a place of the log, T what a connection knows of a table that it reads.
type Snapshot[K Name, P Place[P], T any] struct {
	Options
	// Calls are for the stream's goroutine, which must run each, and Emit after it.
	Calls chan func()
	log   Log[K, P]
	pace  cdc.Pace
	// at is the state for the next offset. The parts share it on the stream's goroutine. Its Tables
	// also has the tables of Through and Runs.
	at        *Stored
	announcer *announcer[K]

	// These parts connect the goroutines.
	stream *streamCalls[K, P]  // runs functions on the stream's goroutine
	holder *streamHold[K, P]   // stops the stream for a reader
	conns  *connPools[K, P, T] // keeps the readers' connections

	// The stream's goroutine owns the state of these parts.
	loads   *loadProgress[K] // knows how far each table is read
	empties *emptyTables[K]  // remembers tables without rows

	// windows are the chunks that are being read, or wait for the stream.
	windows map[K][]*chunk[K, P]
	passes  map[K]*pass
	// epochs grow when a description or a reload discards the chunks of a table.
	epochs map[K]uint64
	// staleChanged means that the findings are out of date.
	staleChanged bool
	// added has room for one signal that another table is owed.
	added chan struct{}
	// unseen are the tables that a new sink may not know, until their first event.
	unseen map[K]bool
	// begun are the announced reloads that no reader has started. A restart begins them again.
	begun map[string]begun
	// streamed has the tables whose reloads must begin again, and provisional the IDs of such
	// reloads until their first event has passed extend. See keylessreload.go.
	streamed    map[K]bool
	provisional map[string]bool
	// took is the duration of each table's last read.
	took map[string]time.Duration
	// wake has room for one signal that there are new requests.
	wake   chan struct{}
	paused bool
	// checked is the sum of the directory's version and the references' changes when no table
	// needed a read.
	checked uint64
	// asked is the time of each table's last silent read.
	asked   map[string]time.Time
	omitted omittedTables[K]
	// extended caches the shapes with the added columns.
	extended map[*record.Table]*record.Table
	// numbers has the last number of each table's read.
	numbers map[K]int64
	// deleted is the number of the last change's row, which a tombstone after it needs.
	deleted int64
	// cascadeMarks may be nil.
	cascadeMarks *CascadeMarks[K]
	// showsGap means that the finding of a gap may be shown.
	showsGap bool
	// roster is nil without helpers. Share sets it.
	roster *roster
	// granted are the chunks whose outcome is not in the progress yet.
	granted []*chunk[K, P]
	// sendsChunk is set while a chunk is handed on.
	sendsChunk bool
	// ready are the chunks that were read, and wait for the stream.
	ready []*chunk[K, P]
	// repairs wait for the goroutine that answers syncs.
	repairs chan *connectors.RepairRequest
	syncs   *cdc.Syncs
	// ahead bounds the chunks that are being read or wait to be emitted.
	ahead *semaphore.Weighted
	// literal matches the keys that helpers report. Share sets it.
	literal *regexp.Regexp
	// first means that the task has started during the initial snapshot.
	first bool
}

// pass is one attempt at reading a table; next is the number of the chunk that is to be emitted next.
type pass struct {
	next    int
	topic   string       // empty: the table was not found
	reloads *Description // nil: the pass ends no reload
	began   time.Time
}

// chunk is a part of a table that was read, from its registration until it is emitted.
type chunk[K Name, P any] struct {
	id    K
	pass  *pass
	seq   int
	epoch uint64
	batch *cdc.Batch
	// touched has the keys of all rows that have changed since, each with what is known of it where the log did not tell the whole row. When they get too many (touchedMost,
	// toldMost), left takes their place, with the chunk's own rows that are still to be emitted; where the chunk is not read yet, it is spoiled instead.
	touched, left map[string]record.Row
	told          int         // bytes of the rows in touched
	read          atomic.Bool // the batch has all rows, and the reader leaves it alone
	spoiled       bool
	orphans       map[*Cascade]map[string]bool
	at            P // the log's end after it was read
	after         []string
	order         string
	cut           bool // it has grown too big: what is behind after follows under the same number
	last          bool
	onDemand      bool
	silent        bool    // its rows go only into the state
	extra         int     // records that are no rows
	gap           bool    // it begins the table's first gap
	remote        *remote // nil: its rows are in batch
	// result receives true when the chunk is emitted, and false if it must be read again, because the
	// shape of its table or too many rows have changed.
	result chan bool
}

// Touch notes that the stream emits a change of a row: a chunk that is under way must not emit an older state after it (I4).
func (n *Snapshot[K, P, T]) Touch(id K, t *record.Table, row record.Row) {
	if n == nil {
		return
	}
	n.empties.forgetEmpty(id)
	if len(n.windows) == 0 {
		return
	}
	if ws := n.windows[id]; len(ws) > 0 {
		key := string(appendKey(nil, t, row))
		for _, w := range ws {
			w.touch(key, nil)
		}
	}
}

// TouchPart is Touch for what a row is now, as far as the log tells. Where columns are absent, nobody else may have them: the chunk's row is emitted, with the newer values in it.
func (n *Snapshot[K, P, T]) TouchPart(id K, t *record.Table, row record.Row) {
	if n == nil {
		return
	}
	n.empties.forgetEmpty(id)
	if len(n.windows[id]) == 0 {
		return
	}
	if !slices.ContainsFunc(row, func(d record.Datum) bool { return d.Kind == record.KindAbsent }) {
		n.Touch(id, t, row)
		return
	}
	key, kept := string(appendKey(nil, t, row)), slices.Clone(row)
	for i := range kept {
		kept[i].B = bytes.Clone(kept[i].B) // the batch goes its way
	}
	for _, w := range n.windows[id] {
		w.touch(key, kept)
	}
}

// touchedMost is how many changed rows a chunk remembers, and toldMost how many bytes of them (I8).
const (
	touchedMost = 100_000
	toldMost    = 4 * ChunkBytes
)

// touch notes a change of a row. told is what the row is now, where columns are absent; nil: the chunk's row is not wanted any more.
func (c *chunk[K, P]) touch(key string, told record.Row) {
	switch {
	case c.spoiled:
	case c.left != nil:
		if row, ok := c.left[key]; ok && !renew(row, told) {
			delete(c.left, key)
		}
	default:
		if old, ok := c.touched[key]; !ok {
			c.touched[key] = slices.Clone(told)
		} else if !renew(old, told) {
			c.touched[key] = nil
		}
		c.told += len(told) * cdc.DatumBytes
		for i := range told {
			c.told += len(told[i].B)
		}
		if len(c.touched) < touchedMost && c.told < toldMost {
			return
		}
		if c.spoiled = !c.read.Load(); !c.spoiled {
			c.dropTouched()
			c.left = map[string]record.Row{}
			for _, r := range c.batch.Records {
				if ev := r.Value.(*record.ChangeEvent); ev.Op == record.OpRead {
					c.left[string(appendKey(nil, ev.Table, ev.After))] = ev.After
				}
			}
		}
		c.touched = nil
	}
}

// renew puts the values that are told into a row. It reports false where there are none, or where they are another shape's.
func renew(row, told record.Row) bool {
	if told == nil || len(row) != len(told) {
		return false
	}
	for i, d := range told {
		if d.Kind != record.KindAbsent {
			row[i] = d
		}
	}
	return true
}

// dropTouched takes the rows out of the chunk that have changed since it was read, or makes them as new: what the stream has emitted of them is newer.
func (c *chunk[K, P]) dropTouched() {
	if len(c.touched) == 0 && c.left == nil {
		return
	}
	var key []byte
	c.batch.Records = slices.DeleteFunc(c.batch.Records, func(r record.Record) bool {
		ev := r.Value.(*record.ChangeEvent)
		if ev.Op != record.OpRead {
			return false
		}
		key = appendKey(key[:0], ev.Table, ev.After)
		if c.left != nil {
			_, ok := c.left[string(key)]
			return !ok
		}
		told, hit := c.touched[string(key)]
		return hit && !renew(ev.After, told)
	})
}

func appendKey(out []byte, t *record.Table, row record.Row) []byte {
	for _, k := range t.Key {
		d := row[k]
		out = append(out, byte(d.Kind))
		switch d.Kind {
		case record.KindText, record.KindBytes:
			out = binary.AppendUvarint(out, uint64(len(d.B)))
			out = append(out, d.B...)
		default:
			out = binary.BigEndian.AppendUint64(out, d.Uint())
		}
	}
	return out
}

// Report adds what people want to know.
func (n *Snapshot[K, P, T]) Report(out map[string]string) {
	if n == nil {
		return
	}
	n.reportRequests(out)
	n.empties.reportEmpty(out)
	n.reportRepeats(out)
	n.loads.reportProgress(out)
}

// Emit emits the chunks that the stream has caught up with. The stream calls it whenever it has moved; it acts between transactions only.
func (n *Snapshot[K, P, T]) Emit(ctx context.Context) error {
	if n == nil || n.log.InTxn() {
		return nil
	}
	if err := n.stream.emitDue(ctx); err != nil {
		return err
	}
	n.reap()
	for again := true; again; { // one chunk may make way for another that is earlier in the list
		again = false
		for i := 0; i < len(n.ready); i++ {
			c := n.ready[i]
			if n.log.Reached().Compare(c.at) < 0 || !n.isCurrentPass(c.id, c.pass) || c.seq != c.pass.next ||
				c.ends() && n.hasGrants(c.id) {
				continue
			}
			n.ready = slices.Delete(n.ready, i, i+1)
			i--
			again = true
			if err := n.emit(ctx, c); err != nil {
				return err
			}
		}
	}
	if n.roster.isDue() {
		if err := n.log.Flush(ctx, false); err != nil { // the post has the position after these records
			return err
		}
		if err := n.log.Send(ctx, cdc.NewBatch()); err != nil {
			return err
		}
	}
	at := n.log.Reached()
	holds := n.holder.holdsAt(at)
	if err := n.holder.HoldFor(ctx, at); err != nil || !holds {
		return err
	}
	return n.Emit(ctx) // what was read meanwhile
}

// Waits reports whether something waits for the stream to get further.
func (n *Snapshot[K, P, T]) Waits() bool {
	if n == nil {
		return false
	}
	if n.stream.hasDue() {
		return true
	}
	at := n.log.Reached()
	return n.holder.holdsAfter(at) || slices.ContainsFunc(n.ready, func(c *chunk[K, P]) bool { return at.Compare(c.at) < 0 })
}

// closeWindow stops noting changes for a chunk.
func (n *Snapshot[K, P, T]) closeWindow(c *chunk[K, P]) {
	n.windows[c.id] = slices.DeleteFunc(n.windows[c.id], func(w *chunk[K, P]) bool { return w == c })
	if len(n.windows[c.id]) == 0 {
		delete(n.windows, c.id)
	}
}

func (n *Snapshot[K, P, T]) emit(ctx context.Context, c *chunk[K, P]) error {
	n.closeWindow(c)
	if err := n.log.Flush(ctx, false); err != nil { // it can request a reload
		c.result <- false
		return err
	}
	c.spoiled = c.spoiled || c.hasOrphans()
	was := n.loads.of(c.id)
	if c.epoch != n.epoch(c.id) || c.spoiled || c.onDemand && n.loads.request(c.id) == nil ||
		c.ends() && len(was.Gaps) > 0 || c.gap && len(was.Gaps) == 0 || c.remote != nil && !n.grant(c) {
		c.batch.Release()
		c.result <- false
		return nil
	}
	if c.ends() && c.pass.topic != "" && len(c.batch.Records) == c.extra && len(c.touched) == 0 && len(was.After) == 0 {
		n.empties.noteEmpty(c.id, c.pass.topic)
	} else {
		n.empties.forgetEmpty(c.id)
	}
	c.dropTouched()
	n.loads.countChunk(len(c.batch.Records) - c.extra)
	n.loads.noteOrigin(c.id, c.batch, c.ends() && c.pass.topic != "")
	n.loads.advance(c.id, c.progress(was))
	if !c.cut {
		c.pass.next++
	}
	if c.ends() {
		n.endPass(c.id, c.pass, c.batch)
	}
	if c.silent {
		n.absorbKeys(c)
	}
	if err := n.sendChunk(ctx, c.batch); err != nil {
		return err
	}
	c.result <- true
	return nil
}

// ends reports whether the chunk completes its table.
func (c *chunk[K, P]) ends() bool { return c.last && !c.cut }

// progress returns the table's progress after the chunk.
func (c *chunk[K, P]) progress(p Progress) Progress {
	switch {
	case c.gap && c.cut:
		p.Gaps = slices.Clone(p.Gaps)
		p.Gaps[0].Lo = c.after
	case c.gap:
		p.Gaps = p.Gaps[1:]
	case c.remote != nil:
		t := c.remote.ticket
		p.Gaps = append(slices.Clip(p.Gaps), Gap{Lo: c.remote.lo, Hi: c.after, Task: t.Task, Ticket: t.ID})
		p.After = c.after
	case c.after != nil:
		p.After = c.after
	}
	p.Order, p.Done = c.order, c.ends()
	return p
}

// openWindow starts noting changes for a chunk. It must precede the chunk's read.
func (n *Snapshot[K, P, T]) openWindow(c *chunk[K, P]) { n.windows[c.id] = append(n.windows[c.id], c) }

// windowsOf returns the chunks of a table that note its changes.
func (n *Snapshot[K, P, T]) windowsOf(id K) []*chunk[K, P] { return n.windows[id] }

func (n *Snapshot[K, P, T]) closeWindows(id K) { delete(n.windows, id) }

// beginPass makes p the only pass over a table whose chunks may be emitted.
func (n *Snapshot[K, P, T]) beginPass(id K, p *pass) { n.passes[id] = p }

func (n *Snapshot[K, P, T]) isCurrentPass(id K, p *pass) bool { return n.passes[id] == p }

func (n *Snapshot[K, P, T]) dropPass(id K) { delete(n.passes, id) }

// raiseEpoch discards the chunks and lookups of a table.
func (n *Snapshot[K, P, T]) raiseEpoch(id K) { n.epochs[id]++ }
