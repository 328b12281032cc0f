package follow

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// Follower applies the table events of one task. It belongs to the task's goroutine.
type Follower struct {
	Options
	tables.Following
	tc     connectors.TaskContext
	target Target
	// states is nil until load. saved has the stored form of each state.
	states map[string]*state
	saved  map[string]json.RawMessage
	// routes is an index of states, or nil. changeLogs has the topics whose records are change events.
	routes     map[routeKey]*state
	changeLogs map[string]bool
	inEvent    bool
	// own has the OwnTable of each state that has one, by the state's note.
	own sync.Map
}

// New returns the follower of a task.
func New(tc connectors.TaskContext, target Target, o Options) *Follower {
	return &Follower{Options: o, Following: tables.FollowingOf(tc.Config), tc: tc, target: target}
}

// event is a table event that is being applied.
type event struct {
	connectors.TableEvent
	f      *Follower
	s      *state
	sample *record.Record
	timeMS int64
	// table and row are those of the sample. copy describes s.Target.
	table string
	row   *record.ChangeEvent
	copy  Copy
}

// FollowTable implements connectors.TableFollower.
func (f *Follower) FollowTable(
	ctx context.Context, te connectors.TableEvent, sample *record.Record,
) (*connectors.Finding, error) {
	if sample.Value == nil && te.Kind != connectors.TableDropped {
		return te.Unapplied("a transform has dropped the event's sample row"), nil
	}
	if f.tc.Tasks > 1 {
		f.states = nil // other tasks store the states of their partitions
	}
	if err := f.load(ctx); err != nil {
		return nil, err
	}
	e := f.newEvent(te, sample)
	// An event with an old offset and a new time comes from a topic that was created again.
	if sample.Offset < e.s.Next && e.timeMS <= e.s.TimeMS && !f.rewound(e.s) {
		return e.finding(), nil
	}
	f.inEvent = true
	err := e.apply(ctx)
	if f.inEvent = false; err == nil {
		return e.finding(), nil
	}
	f.states = nil // only the stored steps count
	if connectors.IsRetriable(err) || connectors.WantsRestart(err) || ctx.Err() != nil {
		return nil, err
	}
	if te.Stream || f.Rename || f.Retype {
		return nil, tables.OfTable(cmp.Or(e.table, te.Name), err) // later rows depend on this event
	}
	return &connectors.Finding{
		Table: te.Name, Fix: "remove the cause",
		Message: fmt.Sprintf("The sink cannot apply the event %s of table %s: %v", te.Kind, te.Name, err),
	}, nil
}

func (f *Follower) newEvent(te connectors.TableEvent, sample *record.Record) *event {
	tp := partitionOf(sample)
	s := &state{Topic: tp.Topic, Partition: tp.Partition, ID: te.Connector + "/" + tables.CopyOf(&te, "").ID}
	s = cmp.Or(f.states[s.note()], s)
	f.states[s.note()] = s
	e := &event{TableEvent: te, f: f, s: s, sample: sample, timeMS: sample.TimestampMS}
	if c, ok := sample.Value.(*record.ChangeEvent); ok && c.Source.TimeMS > 0 {
		e.timeMS = c.Source.TimeMS // it is the same in all partitions
	}
	return e
}

func (e *event) apply(ctx context.Context) error {
	s := e.s
	if err := e.inspect(ctx); err != nil { // the older records are durable from here on
		return err
	}
	s.Next, s.Epoch, s.TimeMS = e.sample.Offset, e.f.tc.Epoch, max(s.TimeMS, e.timeMS)
	s.AppliedMS = time.Now().UnixMilli()
	if err := e.noteLosses(ctx); err != nil {
		return err
	}
	steps := []func(context.Context) error{
		e.place, e.planColumns, e.convert, e.dropColumns, e.beginReload, e.ensure, e.copyColumns, e.fillColumns,
		e.endReload, e.findOwner,
	}
	if e.Kind == connectors.TableDropped {
		steps = []func(context.Context) error{e.dropTable}
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	s.Next, s.Complete = s.Next+1, e.completes()
	return e.f.save(ctx, s)
}

func (e *event) inspect(ctx context.Context) (err error) {
	if e.copy = (Copy{}); e.s.Target != "" {
		e.copy, err = e.f.target.Inspect(ctx, e.s.Target)
	}
	return err
}

// change stores the state, and then changes the target.
func (e *event) change(ctx context.Context, what string, do func() error) error {
	if err := e.f.save(ctx, e.s); err != nil {
		return err
	}
	e.f.tc.Logger.Info("the sink follows a table event", "table", e.Name, "step", what)
	if err := do(); err != nil {
		return fmt.Errorf("cannot %s: %w", what, err)
	}
	return e.inspect(ctx)
}

// flaw notes that the copy is wrong until its next reload. The format completes the sentence "the copy of table t …".
func (e *event) flaw(fix, format string, args ...any) {
	if e.copy.HasRows || e.Partitions > 1 {
		message := "The copy of table " + e.Name + " " + fmt.Sprintf(format, args...)
		e.s.Flaw, e.s.Heals = &connectors.Finding{Table: e.Name, Message: message, Fix: fix}, false
	}
}

// fixByReload precedes the worker's advice, which has the command.
const fixByReload = "choose a time for a reload of the table"

func (e *event) finding() *connectors.Finding {
	switch s := e.s; {
	case e.Kind == connectors.TableReloadEnded && s.Ended.Keeps != "":
		return e.Unapplied(s.Ended.Keeps)
	case e.Kind != connectors.TableReloadEnded && s.Flaw != nil && !s.Heals:
		return new(*s.Flaw)
	}
	return nil
}

// peers returns the other partitions and tables that write to the target.
func (e *event) peers() []*state {
	return e.f.others(e.s, func(o *state) bool { return o.Target == e.s.Target && !o.Dropped })
}

// partitions returns the table's states in all partitions, or nil if some partition has none yet. It stores its own
// state before it reads those of other tasks, so that at least one task sees them all.
func (e *event) partitions(ctx context.Context) ([]*state, error) {
	f, s := e.f, e.s
	if f.tc.Tasks > 1 {
		if err := f.save(ctx, s); err != nil {
			return nil, err
		}
		f.states = nil
		if err := f.load(ctx); err != nil {
			return nil, err
		}
		f.states[s.note()] = s
	}
	all := append(f.others(s, func(o *state) bool { return o.ID == s.ID && o.Topic == s.Topic }), s)
	if len(all) < int(e.Partitions) {
		return nil, nil
	}
	return all, nil
}

// shard selects the table's own rows in the target.
func (e *event) shard() Shard {
	if !e.s.Layout.Has(e.f.Shard) {
		return Shard{}
	}
	return Shard{e.f.Shard, e.s.Origin}
}

// shared returns why the target may have rows of other tables that the shard does not exclude, or "".
func (e *event) shared() string {
	if e.shard() != (Shard{}) {
		return ""
	}
	peers := e.peers()
	if i := slices.IndexFunc(peers, func(o *state) bool { return o.Origin != e.s.Origin || o.Name != e.s.Name }); i >= 0 {
		return fmt.Sprintf("table %s also writes to %s", peers[i].Name, e.s.Target)
	}
	if e.mayHaveStrangers() {
		return "the sink's config lets other topics write to the same table"
	}
	return ""
}

// mayHaveStrangers reports whether tables without events may write to the target. A stream has no such tables.
func (e *event) mayHaveStrangers() bool {
	return !e.Stream && (e.f.Merge || e.f.fixedName(cmp.Or(e.table, e.s.Target)))
}

// concurrent reports whether another task may write to the target now.
func (e *event) concurrent() bool {
	return e.f.tc.Tasks > 1 && (e.Partitions > 1 || len(e.peers()) > 0)
}
