package pipe

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// Inline runs the messages of a source or a sink through steps, without a topic between them.
// Versions, canary, shadow, scale and retries work as in a transform connector. A nil Inline has no steps.
type Inline struct {
	*stepChain
	// streak counts the changes of the latest large batches that have followed each other without a
	// pause. The next batch continues it if it comes before streakEnd.
	streak    int64
	streakEnd time.Time
}

// stepChain has the steps of a task in their order.
type stepChain struct {
	// main is the user's function, or the last step without one. Only it runs beside the task's loop,
	// because the built-in steps before and after it are fast.
	main          *crew
	before, after []*crew
	// settledRows is nil without TrackRows.
	settledRows func(*kafka.Fetched) []int
	boundary    *boundary
	// keepsDrafts is set by KeepDrafts.
	keepsDrafts bool
}

func inlineOf(before []*crew, main *crew) *Inline {
	return &Inline{stepChain: &stepChain{before: before, main: main}}
}

// backlogBytes is the smallest batch that suggests a backlog.
const backlogBytes = 64 << 10

// NewInline starts the step of o and the steps after it. It returns nil if o is nil, and the task's
// config has no columns to check.
func NewInline(ctx context.Context, d runner.Deps, o *Options) (*Inline, error) {
	if o == nil && d.Settings.Contracts+d.Settings.Protect == "" {
		return nil, nil
	}
	book, err := newContractBook(d)
	if err != nil {
		return nil, err
	}
	boundary, err := newBoundary(book)
	if err != nil || o == nil && boundary == nil {
		return nil, err
	}
	var f *Inline
	for o = cmp.Or(o, passThroughOptions()); o != nil; o = o.Then {
		step, err := newCrew(ctx, d, *o, nil, book)
		switch {
		case err != nil:
			f.Close()
			return nil, err
		case f != nil && f.main.opts.Program && !o.Program:
			f.after = append(f.after, step)
		default:
			f = inlineOf(f.all(), step)
		}
	}
	f.boundary = boundary
	return f, nil
}

func (f *Inline) all() []*crew {
	if f == nil {
		return nil
	}
	return slices.Concat(f.before, []*crew{f.main}, f.after)
}

// Run follows what is deployed until ctx ends.
func (f *Inline) Run(ctx context.Context, g *errgroup.Group) {
	for _, step := range f.all() {
		step.run(ctx, g)
	}
}

// Close ends the steps.
func (f *Inline) Close() {
	for _, step := range f.all() {
		step.close()
	}
	if f != nil {
		f.main.book.close()
	}
}

// failure returns the error that has ended the main step, or nil.
func (f *Inline) failure() error {
	if f == nil {
		return nil
	}
	return f.main.pool.failure()
}

// KeepDrafts lets outcomes have drafts, for a caller that only decodes them. Such a draft shares
// the memory of its message.
func (f *Inline) KeepDrafts() {
	if f != nil && !f.main.opts.Destination {
		f.keepsDrafts = true
	}
}

// endsWithDrafts reports whether the results of the last step are read as rows.
func (f *Inline) endsWithDrafts() bool { return f.keepsDrafts || f.boundary.protects() }

// NoteStored lets the steps forget their results if the gate is empty. The goroutine that passes
// the gate must call it between batches, and before Close, unless its target may still roll them
// back.
func (f *Inline) NoteStored() {
	if f != nil {
		f.main.finished.noteStored()
	}
}

// Cut returns how many of n messages should go through together, so that a sink writes what a slow function has done
// after about a second.
func (f *Inline) Cut(n int) int {
	for _, step := range f.all() {
		n = min(n, step.pool.state().portion())
	}
	return n
}

// IsSlow reports whether a user's function waits or computes for long, or has not shown its speed yet.
func (f *Inline) IsSlow() bool {
	if f == nil || !f.main.opts.Program {
		return false
	}
	state := f.main.pool.state()
	return state.isSlow() || state.speed.changes == 0
}

// Expect sets the number of changes in the task's input that have not reached the steps yet.
func (f *Inline) Expect(backlog int64) {
	if f != nil {
		f.main.unread.Store(max(backlog, 0))
	}
}

// NeedsKeys reports whether a step divides changes from the log, or loaded rows, by their keys. Such
// rows must not share messages.
func (f *Inline) NeedsKeys() (changes, loads bool) {
	for _, step := range f.all() {
		scale := step.pool.state().scale
		loads = loads || step.hasCanary()
		changes = changes || loads || scale.Max > 1 && !scale.Auto
	}
	return changes, loads
}

// room returns how many more messages a window of a sequence should get.
func (f *Inline) room(s *sequence, messages, bytes int) int {
	if f == nil {
		return callRecords
	}
	state, unfinished := f.main.pool.state(), int(s.unfinished.Load())
	return dispatch.Fill{
		Messages: messages, Bytes: bytes, BytesMax: f.main.Settings.MaxBytes, Unfinished: unfinished,
		Active: min(unfinished, state.active), Slots: state.slots(), PerSecond: state.perSecond(),
	}.Room()
}

// Apply returns one outcome for each message, in order. A message fails if any step fails on a part
// of it, and may be skipped as in a Window. The messages may have drafts. The outcomes have none,
// unless KeepDrafts was called.
func (f *Inline) Apply(ctx context.Context, in []kafka.Fetched) ([]Outcome, error) {
	flight, err := f.start(ctx, in, nil, false)
	if err == nil {
		err = f.wait(ctx, flight)
	}
	if err != nil {
		return nil, err
	}
	return flight.take(ctx, 0, len(in))
}

// start runs messages up to the main step, and submits them there. s may be nil.
func (f *Inline) start(ctx context.Context, in []kafka.Fetched, s *sequence, isBackground bool) (*flight, error) {
	started := &flight{steps: f, in: in, batch: &batch{sequence: s, isBackground: isBackground}}
	b := started.batch
	if f == nil {
		started.earlier, started.bounds = keepAll(len(in)), make([]int, len(in)+1)
		b.open()
		return started, nil
	}
	b.in = in
	needsRows := len(in) > 0 && f.needsRows(in)
	refused, err := f.boundary.enter(ctx, in, f.main.opts.Program)
	if err != nil {
		return nil, err
	}
	if len(f.before) > 0 || needsRows || len(refused) > 0 {
		started.earlier = keepAll(len(in))
		for i, o := range refused {
			started.earlier[i] = o
		}
		for _, step := range f.before {
			if err := step.continueWith(ctx, in, started.earlier, true); err != nil {
				return nil, err
			}
		}
		if needsRows {
			f.main.splitRows(in, started.earlier)
		}
		if err := started.prepareBatch(ctx); err != nil {
			return nil, err
		}
	}
	for i := range b.in {
		b.in[i].Continued = len(f.after) > 0 || f.endsWithDrafts()
	}
	b.outcomes = make([]Outcome, len(b.in))
	if time.Now().After(f.streakEnd) || kafka.Size(b.in) < backlogBytes {
		f.streak = 0
	}
	return started, f.main.submit(ctx, b, max(f.streak, f.main.backlog()))
}

// wait returns when a whole flight is finished. A source cannot count its backlog before the step, so
// the step's pool expects a busy period to last as long again.
func (f *Inline) wait(ctx context.Context, started *flight) error {
	if f == nil {
		return nil
	}
	defer f.main.Live.Enter(runner.WaitFunction)()
	began, jobs := time.Now(), started.batch.jobs
	if err := f.main.wait(ctx, started.batch); err != nil {
		return err
	}
	for i := range jobs {
		f.streak += int64(jobs[i].Changes)
	}
	f.streakEnd = time.Now().Add(time.Since(began))
	return nil
}

func keepAll(n int) []Outcome { return slices.Repeat([]Outcome{{Action: Keep}}, n) }

// needsRows reports whether each row of a batch needs its own message. An SDK runs the rows of one
// message together: in one time limit, ordered only by their keys, and beyond the caps.
func (f *Inline) needsRows(in []kafka.Fetched) bool {
	state := f.main.pool.state()
	if len(f.main.opts.OrderBy) > 0 || state.scale.hasCaps() {
		return true
	}
	if in[0].Offset < 0 && f.main.finished.hasEarlier() { // the earlier task may have known the speed
		return true
	}
	isLoaded := func(m kafka.Fetched) bool { return tableevent.Has(m.Headers, tableevent.SnapshotHeader) }
	if state.speed.changes == 0 && slices.ContainsFunc(in, isLoaded) {
		return false // the function tries a few rows of a group by itself, and a fast one keeps its groups
	}
	// Outside a source, a split changes the rows' ids, so it must not depend on the speed.
	return in[0].Offset < 0 && (state.handlesChanges || state.scale.Auto) && f.IsSlow()
}

// splitRows replaces each result that the step gets by a message for each of its rows.
func (c *crew) splitRows(in []kafka.Fetched, out []Outcome) {
	c.door <- struct{}{}
	defer func() { <-c.door }()
	results, bounds := resultsOf(in, out)
	split, hasEarlier := keepAll(len(results)), c.finished.hasEarlier()
	for i := range results {
		if countChanges(&results[i]) == 1 || !c.filter.needsCall(&results[i]) {
			continue
		}
		if hasEarlier && c.finished.has(c.pool.current().Digest, &results[i]) {
			continue
		}
		split[i].Action = Replace
		for _, row := range change.Split(results[i]) {
			split[i].Records = append(split[i].Records, kafka.Message{Value: row.Value, Headers: row.Headers})
		}
	}
	combineAll(out, split, bounds)
}

func encodeResults(out []Outcome) {
	for i := range out {
		for n := range out[i].Records {
			if m := &out[i].Records[n]; m.Draft != nil {
				m.Encode()
			}
		}
	}
}

// continueWith runs the results of earlier steps through a step, and updates their outcomes.
// isContinued says that another step follows.
func (c *crew) continueWith(ctx context.Context, in []kafka.Fetched, out []Outcome, isContinued bool) error {
	defer c.Live.Enter(runner.WaitFunction)()
	next, bounds := resultsOf(in, out)
	for i := range next {
		next[i].Continued = isContinued
	}
	b := &batch{in: next, outcomes: make([]Outcome, len(next))}
	if err := c.submit(ctx, b, 0); err != nil {
		return err
	}
	if err := c.wait(ctx, b); err != nil {
		return err
	}
	c.showCopies(next, b.outcomes)
	combineAll(out, b.outcomes, bounds)
	return nil
}

// resultsOf returns the input of the next step. Its messages bounds[i] to bounds[i+1] come from in[i].
func resultsOf(in []kafka.Fetched, out []Outcome) (next []kafka.Fetched, bounds []int) {
	next, bounds = make([]kafka.Fetched, 0, len(in)), make([]int, len(in)+1)
	for i := range in {
		if out[i].Action == Keep {
			next = append(next, in[i])
		} else {
			for n, x := range out[i].Records {
				m := in[i]
				m.Topic, m.Key, m.Value, m.Headers = cmp.Or(x.Topic, m.Topic), x.Key, x.Value, x.Headers
				m.Draft, m.TimestampMS, m.Part = x.Draft, cmp.Or(x.TimestampMS, m.TimestampMS), m.Part+n
				next = append(next, m)
			}
		}
		bounds[i+1] = len(next)
	}
	return next, bounds
}

// combineAll adds the next step's outcomes to out. bounds is that of resultsOf.
func combineAll(out, next []Outcome, bounds []int) {
	for i := range out {
		out[i] = Combine(out[i], next[bounds[i]:bounds[i+1]])
	}
}

// Combine returns the outcome of two steps. parts has the second one's outcome for each result of the
// first.
func Combine(first Outcome, parts []Outcome) Outcome {
	switch {
	case len(parts) == 0:
		return first
	case first.Action == Keep:
		return parts[0]
	}
	out := Outcome{Action: Drop, HasLostResult: first.HasLostResult}
	for n, part := range parts {
		out.HasLostResult = out.HasLostResult || part.HasLostResult
		switch given := first.Records[n]; part.Action {
		case Fail:
			return part
		case Keep:
			out.Action, out.Records = Replace, append(out.Records, given)
		case Replace:
			for _, x := range part.Records {
				x.Topic, x.TimestampMS = cmp.Or(x.Topic, given.Topic), cmp.Or(x.TimestampMS, given.TimestampMS)
				out.Action, out.Records = Replace, append(out.Records, x)
			}
		case Drop:
		}
	}
	return out
}
