package filesink

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// state is what a state file holds.
type state struct {
	// File and Size are Open where that is one file beside the state, as it was when there was no more.
	File string `json:"file,omitempty"`
	Size int64  `json:"size"`
	// Next offset to read, and the epoch of the task that got there.
	Next  int64  `json:"next"`
	Epoch uint64 `json:"epoch,omitempty"`
	// Owner is the epoch of the task that has the partition, where no lock tells.
	Owner uint64 `json:"owner,omitempty"`
	// Base plus an offset is a row's version. It is the time in µs at which the sink began to read the partition, so
	// that versions keep rising with a new topic and after altered offsets.
	Base int64 `json:"base,omitempty"`
	// Layout is the one that the rest is of.
	Layout string `json:"layout,omitempty"`
	// Open are the files in the making that go on after a restart, with what counts of them.
	Open []opened `json:"open,omitempty"`
	// Finish are those that count as a whole, whether they have their names yet or not.
	Finish []sealed `json:"finish,omitempty"`
	// Ahead has, by slot, the next offset that is not in a finished file, where that is beyond Next.
	Ahead map[string]int64 `json:"ahead,omitempty"`
	// Shapes are the columns of each table. Events: it had change events, so that a tombstone repeats a delete.
	Shapes map[string][]column `json:"shapes,omitempty"`
	Events bool                `json:"events,omitempty"`
}

type opened struct {
	Slot string `json:"slot"`
	Name string `json:"name"`
	Size int64  `json:"size"`
}

func parseState(b []byte) (state, error) {
	s := state{Next: -1}
	if b == nil {
		return s, nil
	}
	if err := json.Unmarshal(b, &s); err != nil {
		return s, fmt.Errorf("state file: %w", err)
	}
	return s, nil
}

// part is one topic partition.
type part struct {
	naming sync.Mutex // guards: the final names of its files, during sealAll

	t   *task
	dir string // of its state
	led ledger
	st  state // as it was saved last
	at  time.Time
	// taken is the next offset that Put takes; -1: any.
	taken  int64
	shapes map[string]*shape
	plans  map[*record.Table]*plan
	// files are those in the making by slot: a directory, and a table where files have columns. full are those that take no more.
	files map[string]*file
	full  []*file
	// rest are files that count, and have no name yet for sure.
	rest []sealed
}

// file is a file in the making.
type file struct {
	slot, name  string // name is without its ending; final is the whole one, once the file is begun
	final       string
	shape       *shape
	first, last int64
	rows        int64
	born        time.Time
	cells       []cell // of this Put
	out         bytes.Buffer
	body        *late
	closed      bool // body is
	draft       draft
	shipped     int64
	dirty       bool // something of it is not durable
	// counts: a state that names it as finished was sent, and may be there though no answer came.
	counts bool
	// written is when records last came, over that no more are waited for: both matter where files go on after a restart.
	written time.Time
	over    bool
}

func (f *file) size() int64 { return f.shipped + int64(f.out.Len()+f.body.held()) }

func (f *file) memory() int { return f.out.Cap() + f.body.memory() }

func (t *task) open(ctx context.Context, tp connectors.TopicPartition) (*part, error) {
	p := &part{t: t, dir: tp.Topic + "/" + strconv.Itoa(int(tp.Partition)), shapes: map[string]*shape{}, plans: map[*record.Table]*plan{}, files: map[string]*file{}, at: time.Now()}
	led, b, err := t.store.claim(ctx, p.dir)
	if err != nil {
		return nil, p.explain(err)
	}
	p.led = led
	if p.st, err = parseState(b); err == nil {
		err = p.begin(ctx, tp)
	}
	if err != nil {
		p.close()
		return nil, p.explain(err)
	}
	return p, nil
}

func (p *part) explain(err error) error {
	return diskError(fmt.Errorf("%s/%s: %w", p.t.shown, p.dir, err))
}

// begin takes over what the last owner left: what counts is finished or goes on, the rest is forgotten.
func (p *part) begin(ctx context.Context, tp connectors.TopicPartition) error {
	t, st := p.t, &p.st
	if st.Owner > t.epoch {
		return fmt.Errorf("%w (epoch %d, this task has %d)", errTaken, st.Owner, t.epoch)
	}
	if st.File != "" {
		st.Open = append(st.Open, opened{p.dir, p.dir + "/" + st.File, st.Size})
		st.File, st.Size = "", 0
	}
	if t.claims {
		st.Owner = t.epoch
		if err := p.save(ctx, *st); errors.Is(err, errTaken) {
			return connectors.Retriable(err) // an older owner wrote just now, for the last time
		} else if err != nil {
			return err
		}
	}
	void := t.void != nil && st.Epoch < t.void(tp)
	for _, s := range st.Finish {
		if err := p.removed(s.Name, t.store.publish(ctx, s)); err != nil {
			return err
		}
	}
	for _, o := range st.Open {
		if err := p.removed(o.Name, p.resume(ctx, o, !void && t.appends && st.Layout == t.layoutText)); err != nil {
			return err
		}
	}
	for table, columns := range st.Shapes {
		p.shapes[table] = t.extend(shapeOf(columns))
	}
	if err := p.settle(ctx); err != nil {
		return err
	}
	if p.taken = st.Next; void {
		p.taken = -1
	}
	if void || st.Layout != t.layoutText { // a directory may be another record's now
		st.Ahead = nil
	}
	if slices.Contains(t.added, addVersion) && (st.Base == 0 || void) {
		st.Base = max(time.Now().UnixMicro(), st.Base+st.Next)
		return p.save(ctx, *st)
	}
	return nil
}

// resume goes on with a file in the making, or finishes it.
func (p *part) resume(ctx context.Context, o opened, on bool) error {
	d, ok := p.t.store.(*disk)
	if !ok {
		return configdef.Errorf("the sink's state file was written for a directory, but %s is a bucket",
			configdef.Ref("file.path"))
	}
	draft, err := d.resume(o.Name, o.Size)
	if err != nil || draft == nil {
		return err
	}
	if !on {
		s, err := draft.seal(ctx)
		draft.discard(false)
		if err != nil {
			return err
		}
		return d.publish(ctx, s)
	}
	f := &file{slot: o.Slot, final: o.Name, born: time.Now(), written: time.Now(), draft: draft, shipped: o.Size}
	f.body = &late{coder: &lines{pack: plain}, out: &f.out}
	p.files[o.Slot] = f
	return nil
}

// removed passes over err where it says that a file is gone which the state counts on: its records were durable, clean-up jobs take away what is old, and readers what has
// its name, which a task that was killed may not have noted.
func (p *part) removed(name string, err error) error {
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	p.t.tc.Logger.Warn("somebody removed a finished file; the sink does not write its records again", "file", path.Join(p.t.shown, name))
	return nil
}

// add puts a row into its file.
func (p *part) add(ctx context.Context, it *item) *file {
	f := p.files[it.slot]
	if f != nil && p.t.appends && !f.dirty {
		if there, err := p.t.store.exists(ctx, f.final+".part"); err == nil && !there { // what is written to it now would be gone, too
			_ = p.removed(f.final, fs.ErrNotExist)
			f.draft.discard(false)
			f = nil
		}
	}
	if f != nil && (f.closed || f.shape != it.shape && p.t.columns) {
		p.full = append(p.full, f)
		f = nil
	}
	if f == nil {
		f = &file{slot: it.slot, name: it.name, shape: it.shape, first: it.offset, born: time.Now()}
		f.body = &late{coder: it.coder, out: &f.out, from: int(min(int64(it.coder.memory()), p.t.bytes))}
		p.files[it.slot] = f
	}
	f.cells, f.last, f.dirty = append(f.cells, it.cell), it.offset, true
	f.rows++
	return f
}

// spareBytes is what a file's empty buffer may keep however many files there are (I8). With few, it keeps what a batch takes, and is not made anew each time.
const spareBytes = 256 << 10

// ship writes what has come out of a file, once that is least bytes.
func (p *part) ship(ctx context.Context, f *file, least int) error {
	if f.out.Len() < least || f.out.Len() == 0 {
		return nil
	}
	if f.draft == nil {
		name, err := p.free(ctx, f)
		if err != nil {
			return err
		}
		d, err := p.t.store.create(ctx, name)
		if err != nil {
			p.reserve(f, "")
			return err
		}
		f.draft = d
	}
	for f.out.Len() > 0 && f.out.Len() >= least {
		b := f.out.Bytes()
		if p.t.store.equal() {
			b = b[:min(len(b), p.t.store.least())]
		}
		if err := f.draft.write(ctx, b); err != nil {
			return err
		}
		f.out.Next(len(b))
		f.shipped += int64(len(b))
	}
	if f.out.Cap() > p.t.spare+f.out.Len() { // the body holds its address, not its memory
		f.out = *bytes.NewBuffer(bytes.Clone(f.out.Bytes()))
	}
	return nil
}

// free reserves a name that no other file has. A file from before a change of the offsets stays, and
// rows of several tables from one message have the same offset.
func (p *part) free(ctx context.Context, f *file) (string, error) {
	name := f.name + p.t.ending
	for n := 1; ; n++ {
		if p.reserve(f, name) {
			there, err := p.t.store.exists(ctx, name)
			if err != nil {
				p.reserve(f, "")
			}
			if err != nil || !there {
				return name, err
			}
		}
		if name = fmt.Sprintf("%s-%d%s", f.name, p.t.epoch, p.t.ending); n > 1 {
			name = fmt.Sprintf("%s-%d-%d%s", f.name, p.t.epoch, n, p.t.ending)
		}
	}
}

// making are all files in the making.
func (p *part) making() []*file { return slices.AppendSeq(slices.Clone(p.full), maps.Values(p.files)) }

// due are the files that are to be finished now.
func (p *part) due() []*file {
	out := slices.Clone(p.full)
	for _, slot := range slices.Sorted(maps.Keys(p.files)) {
		if f := p.files[slot]; f.closed || f.over || f.size() >= p.t.bytes || p.t.records > 0 && f.rows >= p.t.records || p.t.interval > 0 && time.Since(f.born) >= p.t.interval {
			out = append(out, f)
		}
	}
	return out
}

// write writes what makes whole parts.
func (p *part) write(ctx context.Context) error {
	for _, f := range p.files {
		if err := p.ship(ctx, f, p.t.store.least()); err != nil {
			return p.explain(err)
		}
	}
	return nil
}

// commit makes durable what is due, or all where files go on after a restart.
func (p *part) commit(ctx context.Context) error {
	if err := p.publish(ctx); err != nil {
		return p.explain(err)
	}
	due := p.due()
	how := p.finish
	if p.t.appends {
		how = p.sync
	}
	if err := how(ctx, due); err != nil {
		return p.explain(err)
	}
	return nil
}

// finish commits whole files: first they are durable, then the state counts them, then they get their names (I3).
func (p *part) finish(ctx context.Context, due []*file) error {
	if len(due) == 0 && (len(p.files) > 0 || p.taken <= p.st.Next || time.Since(p.at) < time.Minute) {
		return nil // what was passed over needs no hurry: it would be passed over again
	}
	next := p.state()
	next.Ahead = maps.Clone(p.st.Ahead)
	if next.Ahead == nil {
		next.Ahead = map[string]int64{}
	}
	for _, f := range due {
		if !f.closed {
			if err := f.body.close(); err != nil {
				return err
			}
			f.closed = true
		}
	}
	finished, err := p.sealAll(ctx, due)
	if err != nil {
		return err
	}
	next.Finish = append(next.Finish, finished...)
	for _, f := range due {
		next.Ahead[f.slot] = f.last + 1
		f.counts = true
	}
	for _, f := range p.files {
		if !slices.Contains(due, f) {
			next.Next = min(next.Next, f.first)
		}
	}
	maps.DeleteFunc(next.Ahead, func(_ string, o int64) bool { return o <= next.Next })
	if err := p.save(ctx, next); err != nil {
		return err
	}
	p.full, p.rest = nil, next.Finish
	p.drop(due)
	return p.publish(ctx)
}

// sync commits files that go on: their data first, then the state that says how much of them counts.
func (p *part) sync(ctx context.Context, due []*file) error {
	next, dirty := p.state(), false
	for _, slot := range slices.Sorted(maps.Keys(p.files)) {
		f := p.files[slot]
		if f.dirty {
			if err := p.ship(ctx, f, 0); err != nil {
				return err
			}
			if _, err := f.draft.seal(ctx); err != nil {
				return err
			}
			dirty = true
		}
		next.Open = append(next.Open, opened{f.slot, f.final, f.shipped})
	}
	if !dirty && len(due) == 0 {
		return nil
	}
	if dirty {
		if err := p.save(ctx, next); err != nil {
			return err
		}
	}
	for _, f := range p.files {
		f.dirty = false
	}
	for _, f := range due {
		// The state still names it, which resume understands.
		p.rest = append(p.rest, sealed{Name: f.final, Size: f.shipped})
	}
	p.drop(due)
	return p.publish(ctx)
}

func (p *part) drop(done []*file) {
	for _, f := range done {
		f.draft.discard(false)
		if p.files[f.slot] == f {
			delete(p.files, f.slot)
		}
		p.t.finished.Add(1)
	}
}

// state is what is to be saved next, but for the files.
func (p *part) state() state {
	s := state{Next: p.taken, Epoch: p.t.epoch, Owner: p.st.Owner, Layout: p.t.layoutText, Events: p.st.Events}
	s.Base = p.st.Base
	if p.t.columns && !p.t.following.Truncate { // a stored shape could be older than the table's last reload
		s.Shapes = map[string][]column{}
		for table, sh := range p.shapes {
			s.Shapes[table] = sh.columns
		}
	}
	return s
}

func (p *part) save(ctx context.Context, s state) error {
	out := s
	if len(s.Open) == 1 && len(s.Finish) == 0 && path.Dir(s.Open[0].Name) == p.dir {
		out.File, out.Size, out.Open = path.Base(s.Open[0].Name), s.Open[0].Size, nil
	}
	b, err := json.Marshal(out)
	if err != nil {
		return err
	}
	if err := p.led.save(ctx, b); err != nil {
		return err
	}
	p.st, p.at = s, time.Now()
	return nil
}

// publish gives files that count their names.
func (p *part) publish(ctx context.Context) error {
	if err := p.publishRest(ctx); err != nil {
		return err
	}
	return p.settle(ctx)
}

// settle takes files that have their names out of the state: from now on whoever reads them may take them away.
func (p *part) settle(ctx context.Context) error {
	next := p.st
	next.Finish, next.Open = nil, nil
	for _, o := range p.st.Open {
		if f := p.files[o.Slot]; f != nil && f.final == o.Name {
			next.Open = append(next.Open, o)
		}
	}
	if len(p.st.Finish) == 0 && len(next.Open) == len(p.st.Open) {
		return nil
	}
	return p.save(ctx, next)
}

// held is the first offset that is not durable; -1: all is.
func (p *part) held() int64 {
	if p.t.appends {
		return -1
	}
	first := int64(-1)
	for _, f := range p.making() {
		if first < 0 || f.first < first {
			first = f.first
		}
	}
	return first
}

func (p *part) close() {
	for _, f := range p.making() {
		if f.draft != nil {
			f.draft.discard(!p.t.appends && !f.counts) // one too many does no harm, one that the next owner misses stops it for good
		}
	}
	if p.led != nil {
		p.led.close()
	}
}
