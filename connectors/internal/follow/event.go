package follow

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// event is a table event that is being applied. The types that embed it have its steps.
type event struct {
	connectors.TableEvent
	f      *Follower
	s      *State
	sample *record.Record
	timeUS int64
	// table, row and layout are those of the sample. copy describes s.Target.
	table  string
	row    *record.ChangeEvent
	layout tables.Layout
	copy   Copy
	// created is true if the event has created the target.
	created bool
	// saved has the keys of the states whose rows the event has saved.
	saved map[string]bool
	// kept is the result of saver.keptTable at the end of a reload.
	kept string
	// listed has the question about a list of deletes.
	listed Guard
	// hasStaleRows means that the end of a limited reload has counted rows that it will remove.
	hasStaleRows bool
	// inherits means that the saved tables under the copy's name may be those of a predecessor.
	inherits, inheritsOtherKey bool
}

type step = func(context.Context) error

func runSteps(ctx context.Context, steps ...step) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (f *Follower) newEvent(te connectors.TableEvent, sample *record.Record) *event {
	s := f.store.Identify(&te, partitionOf(sample))
	if known := f.states[s.Key]; known != nil {
		s = known
	} else {
		f.put(s)
	}
	e := &event{TableEvent: te, f: f, s: s, sample: sample, timeUS: 1000 * sample.TimestampMS, saved: map[string]bool{}}
	if c, ok := sample.Value.(*record.ChangeEvent); ok && c.Source.TimeMS > 0 {
		e.timeUS = max(1000*c.Source.TimeMS, c.Source.TimeUS) // it is the same in all partitions
	}
	return e
}

func (e *event) timeMS() int64 { return e.timeUS / 1000 }

// blocks reports whether later rows depend on the event, so that an error must suspend the table.
func (e *event) blocks() bool { return e.Stream || e.f.Rename || e.f.Retype }

// skip passes over an event whose sample row a transform has dropped.
func (e *event) skip(ctx context.Context) (*connectors.Finding, error) {
	const why = "a transform has dropped the event's sample row"
	if !e.Stream || e.s.Target == "" {
		return e.Unapplied(why), nil
	}
	e.s.Differ(why)
	return e.finding(), e.f.save(ctx, e.s)
}

func (e *event) apply(ctx context.Context) error {
	steps := []step{e.begin, delivery{e}.judgeLists, guardian{e}.dropTable}
	if e.Kind != connectors.TableDropped {
		reloads := reloader{e}
		steps = []step{
			e.locate, e.begin, delivery{e}.judgeLists, placer{e}.place, saver{e}.begin, e.define, placer{e}.moveRows,
			sharder{e}.retireDropped, guardian{e}.update, reloads.beginWithSide, reloads.end, delivery{e}.keepQuestion,
			saver{e}.noteUnswept, saver{e}.end, saver{e}.finishMoves, e.findOwner, e.noteTypes,
		}
	}
	if err := runSteps(ctx, steps...); err != nil {
		return err
	}
	// The end of a reload returns no flaw to the worker.
	e.s.Lost = e.s.Lost && e.Kind == connectors.TableReloadEnded && e.s.Flaw != nil
	e.s.Next, e.s.Complete = e.s.Next+1, e.completes()
	if e.s.Guard.asks() || e.f.marks.showsQuestions {
		e.f.showQuestions() // first: a program sends its findings while it waits for the notes
	}
	return e.f.save(ctx, e.s)
}

// define gives the state's target the sample's columns and key.
func (e *event) define(ctx context.Context) error {
	columns, rows, shards, choices := definer{e}, keeper{e}, sharder{e}, chooser{e}
	return runSteps(ctx,
		columns.adopt, rows.changeShape, rows.makeWay, columns.planColumns, choices.planTypes, converter{e}.convert,
		choices.arrange, reloader{e}.beginWithStamp, columns.ensure, columns.dropColumns, rows.purgeColumns,
		shards.copyColumns, columns.fillColumns, shards.emptyColumns, choices.arrange, columns.describe)
}

// locate finds the sample's table.
func (e *event) locate(ctx context.Context) (err error) {
	if e.table, e.row, err = e.f.target.Locate(ctx, e.sample); err != nil {
		return err
	}
	if adapter, ok := e.f.target.(Adapter); ok {
		src, layout, err := adapter.Adapt(e.s, &e.TableEvent, e.table, e.row)
		e.row, e.layout = &record.ChangeEvent{Table: src}, layout
		return err
	}
	if e.row, err = e.f.withShape(e.s, e.sample, e.row); err == nil {
		e.layout = tables.LayoutOf(e.row.Table, e.Definition)
	}
	return err
}

func (e *event) begin(ctx context.Context) error {
	s := e.s
	if err := e.inspect(ctx); err != nil { // the older records are durable from here on
		return err
	}
	s.Next, s.Epoch, s.TimeMS = e.sample.Offset, e.f.tc.Epoch, max(s.TimeMS, e.timeMS())
	s.AppliedMS = time.Now().UnixMilli()
	e.endKeptLoad()
	if err := e.forgetTypes(ctx); err != nil {
		return err
	}
	return e.noteLosses(ctx)
}

func (e *event) inspect(ctx context.Context) (err error) {
	if e.copy = (Copy{}); e.s.Target != "" {
		e.copy, err = e.f.target.Inspect(ctx, e.s.Target)
	}
	return err
}

func (e *event) has(column string) bool { return slices.Contains(e.copy.Columns, column) }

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
		e.s.setFlaw(e.Name, fix, fmt.Sprintf(format, args...))
	}
}

func (e *event) renameFix() string {
	if e.f.Rename {
		return ""
	}
	return "set " + tables.RenameEnabled + "=true for later renames"
}

func (e *event) finding() *connectors.Finding {
	if e.Kind == connectors.TableReloadEnded {
		return reloader{e}.finding()
	}
	if found := e.f.Findings(e.s); len(found) > 0 && !(e.Stream && e.f.transactional()) {
		return &found[0]
	}
	return nil
}

// peers returns the other partitions and tables that write to the target.
func (e *event) peers() []*State {
	return slices.DeleteFunc(e.f.holders(e.s.Target, e.s), func(o *State) bool { return o.Dropped })
}

func (e *event) peerHas(column string) bool {
	return slices.ContainsFunc(e.peers(), func(o *State) bool { return o.Layout.Has(column) })
}

// partitions returns the table's states in all partitions, or nil if some partition has none yet. It stores its own
// state before it reads those of other tasks, so that at least one task sees them all.
func (e *event) partitions(ctx context.Context) ([]*State, error) {
	f, s := e.f, e.s
	if e.Stream {
		return []*State{s}, nil
	}
	if f.tc.Tasks > 1 && !f.transactional() {
		if err := f.save(ctx, s); err != nil {
			return nil, err
		}
		f.Forget()
		if err := f.Load(ctx); err != nil {
			return nil, err
		}
		f.put(s)
	}
	all := append(f.others(s, func(o *State) bool { return o.ID == s.ID && o.Topic == s.Topic }), s)
	if len(all) < int(e.Partitions) {
		return nil, nil
	}
	return all, nil
}

// shardOf selects a state's own rows in its target.
func (e *event) shardOf(s *State) Shard {
	if !s.Layout.Has(e.f.Shard) {
		return Shard{}
	}
	return Shard{e.f.Shard, s.Origin}
}

func (e *event) shard() Shard { return e.shardOf(e.s) }

// shared returns why the target may have rows of other tables that the shard does not exclude, or "".
func (e *event) shared() string {
	if e.shard() != (Shard{}) {
		return ""
	}
	peers := e.peers()
	if i := slices.IndexFunc(peers, func(o *State) bool { return o.ID != e.s.ID && !e.isNamesake(o) }); i >= 0 {
		return fmt.Sprintf("table %s also writes to %s", peers[i].Name, e.s.Target)
	}
	return cmp.Or(e.strangers(), e.copy.Shared)
}

// isNamesake reports whether a state's table has had the event's name. Older states lack the origin.
func (e *event) isNamesake(o *State) bool {
	return o.Name == e.Name && (o.Origin == e.Origin || o.Origin == "" && e.hasSameSource(o))
}

func (e *event) hasSameSource(o *State) bool {
	return strings.HasPrefix(o.ID, e.Connector+"/")
}

// merges is the reason that strangers returns for merged tables. Stored states keep only its text,
// so findings restore its mentions with Within.
var merges = configdef.Phrasef("%s lets other tables write to it", configdef.Ref(tables.Merge+"=true"))

// strangers returns why tables without a state may write to the target, or "".
func (e *event) strangers() string {
	switch {
	case e.f.Merge && (!e.Stream || e.f.Shard == ""):
		return merges.Text
	case !e.Stream && e.f.fixedName(cmp.Or(e.table, e.s.Target)):
		return "the sink's config lets other topics write to the same table"
	}
	return ""
}

// concurrent reports whether another task may write to the target now.
func (e *event) concurrent() bool {
	return e.f.tc.Tasks > 1 && (e.Partitions > 1 || len(e.peers()) > 0)
}

// sweep removes or retires the rows of a state's shard that are older than a stamp. 0 means all.
func (e *event) sweep(ctx context.Context, of *State, stamp int64) error {
	if !e.copy.Exists {
		return nil
	}
	if of == e.s {
		if err := (guardian{e}).setAside(ctx); err != nil {
			return err
		}
	}
	if mayRemove, err := (saver{e}).beforeLoss(ctx, of); !mayRemove || err != nil {
		return err
	}
	rows := e.stale(of, stamp)
	return e.change(ctx, "remove stale rows of table "+of.Target, func() error {
		return e.f.target.Sweep(ctx, of.Target, rows)
	})
}

func (e *event) stale(of *State, stamp int64) Stale {
	e.s.SweptUS = cmp.Or(e.timeUS, 1000*e.s.AppliedMS)
	return Stale{Shard: e.shardOf(of), Stamp: stamp, TimeUS: e.s.SweptUS, Except: e.kept}
}
