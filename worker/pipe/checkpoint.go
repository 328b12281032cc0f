package pipe

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/kafka"
)

// checkpoint compares each message with the contracts of some steps, before they get it. Each step has
// one, and a chain of steps has a further one for protect and for the steps of later connectors.
//
// It reads the shape from the message itself, so it does not matter how the table has come to it, or
// whether the message is new, parked or replayed. The book's mutex guards it.
type checkpoint struct {
	book  *contractBook
	steps []*checkedStep
	// passed has the shapes that have passed since their tables' last events, by the tables' labels.
	passed map[string]*passedShapes
	// watches has the columns whose values are checked, by table. isWatching is true if it has any.
	watches    map[string][]stepWatch
	isWatching atomic.Bool
	// tablesByRows has the names at the source of the tables whose rows have a name.
	tablesByRows map[change.EffectID][]string
}

// checkedStep is a step with its name in messages.
type checkedStep struct {
	contracts.Step
	name string
	// path is that of a protected member.
	path []string
}

// passedShapes are the convert.ColumnsKey of a table's last rows and last deletes, which can have only
// the key's columns. With isIgnored, any shape passes.
type passedShapes struct {
	isIgnored           bool
	hasRows, hasDeletes bool
	rows, deletes       []byte
}

func (p *passedShapes) has(m *kafka.Fetched) bool {
	if p == nil || p.isIgnored {
		return p != nil
	}
	key := convert.ColumnsKey(m)
	return p.hasRows && bytes.Equal(key, p.rows) || p.hasDeletes && key != nil && bytes.Equal(key, p.deletes)
}

func newCheckpoint(book *contractBook, steps ...*checkedStep) *checkpoint {
	for _, step := range steps {
		book.register(&step.Step)
	}
	return &checkpoint{
		book: book, steps: steps, passed: map[string]*passedShapes{}, watches: map[string][]stepWatch{},
		tablesByRows: map[change.EffectID][]string{},
	}
}

// screen returns the outcomes of the messages that must not reach the steps, by their indexes.
// k may be nil.
func (k *checkpoint) screen(ctx context.Context, in []kafka.Fetched) (refused map[int]Outcome, _ error) {
	if k == nil {
		return nil, nil
	}
	k.book.mu.Lock()
	defer k.book.mu.Unlock()
	for i := range in {
		m := &in[i]
		label, isStream := tableevent.RawLabel(m.Headers)
		isRow := !tableevent.Is(m)
		// Single connectors have nobody to accept a change, so only announced renames stop them.
		if isRow && (!isStream || k.book.deps.Pipeline == "" || k.passed[string(label)].has(m)) {
			continue
		}
		o, err := k.check(ctx, m)
		if err != nil {
			return nil, err
		}
		if o == nil {
			continue
		}
		if refused == nil {
			refused = map[int]Outcome{}
		}
		refused[i] = *o
	}
	return refused, k.book.save(ctx)
}

// check returns nil if a message may pass.
func (k *checkpoint) check(ctx context.Context, m *kafka.Fetched) (*Outcome, error) {
	e := eventOf(m)
	seen := sightingOf(m, e)
	if seen.Name == "" || tableevent.Is(m) && e == nil {
		return nil, nil
	}
	if err := k.book.load(ctx); err != nil {
		return nil, err
	}
	if e != nil && (e.Sample == nil || e.Kind == connectors.TableDropped) {
		for i := 0; i < len(k.steps) && e.Kind == connectors.TableDropped; i++ {
			k.book.Drop(&k.steps[i].Step, seen.Name)
		}
		return nil, nil
	}
	label, _ := tableevent.RawLabel(m.Headers)
	if e != nil || len(k.passed) >= cachedLabelsMax {
		k.forget(string(label))
	}
	isInterested := func(step *checkedStep) bool { return !k.book.Ignores(&step.Step, seen.Table) }
	if !slices.ContainsFunc(k.steps, isInterested) && !seen.Appeared && e.FormerName() == "" {
		k.passed[string(label)] = &passedShapes{isIgnored: true}
		return nil, nil
	}
	if err := k.readShape(m, e, &seen); err != nil {
		return nil, err
	}
	o, err := k.judge(ctx, seen)
	if o == nil && err == nil && e == nil {
		k.notePassed(string(label), m, seen.Shape != nil)
	}
	return o, err
}

func (k *checkpoint) forget(label string) {
	delete(k.passed, label)
	if len(k.passed) >= cachedLabelsMax {
		clear(k.passed)
	}
}

func (k *checkpoint) notePassed(label string, m *kafka.Fetched, hasShape bool) {
	p := k.passed[label]
	if p == nil {
		p = &passedShapes{}
		k.passed[label] = p
	}
	if key := bytes.Clone(convert.ColumnsKey(m)); hasShape {
		p.hasRows, p.rows = true, key
	} else {
		p.hasDeletes, p.deletes = true, key
	}
}

// sightingOf returns a message's table, and the news in its event e, which may be nil.
func sightingOf(m *kafka.Fetched, e *tableevent.Event) contracts.Sighting {
	label, isStream := tableevent.StreamOf(m)
	seen := contracts.Sighting{Name: label.Table, Topic: label.Topic}
	if e == nil {
		return seen
	}
	if !isStream {
		seen.Table = contracts.Table{Name: e.Name, Topic: m.Topic}
	}
	seen.Appeared = isStream && (e.Appeared || e.New)
	if e.Definition != nil {
		seen.ID = e.Definition.ID
	}
	if e.Rename == nil {
		return seen
	}
	former := &e.Rename.Former
	if name := e.FormerName(); name != "" {
		seen.Former = contracts.Table{Name: name, Topic: former.Topic}
	}
	for _, to := range slices.Sorted(maps.Keys(former.Columns)) {
		for _, from := range former.Columns[to] {
			seen.Renames = append(seen.Renames, contracts.Rename{
				From: from, To: to, Certain: !former.Guessed && !former.Uncertain,
				Optional: slices.Contains(former.Optional, from), Event: e.Rename.ID,
			})
		}
	}
	return seen
}

// readShape sets the shape of a sighting, if the message shows it. A step reports an unreadable row.
func (k *checkpoint) readShape(m *kafka.Fetched, e *tableevent.Event, seen *contracts.Sighting) error {
	row := tableevent.Unwrap(*m)
	if e != nil && e.Approximate {
		return nil
	}
	if e != nil {
		row = e.Sample.Row(row)
	}
	defer k.book.codec.Recycle()
	decoded, err := k.book.codec.Decode(&row)
	if connectors.IsRetriable(err) {
		return err
	}
	if len(decoded.Changes) == 0 {
		return nil
	}
	last := &decoded.Changes[len(decoded.Changes)-1]
	if last.Op == change.Delete && len(last.Table.Columns) <= len(last.Key) {
		return nil
	}
	seen.Shape = contracts.ShapeOf(last.Table)
	id := change.EffectID{Schema: last.Table.Database, Table: last.Table.Name}
	if !slices.Contains(k.tablesByRows[id], seen.Name) {
		k.tablesByRows[id] = append(k.tablesByRows[id], seen.Name)
	}
	return nil
}

// judge returns the outcome of a message that breaks a contract, or nil. It asks all steps, so that
// one acceptance covers their issues.
func (k *checkpoint) judge(ctx context.Context, seen contracts.Sighting) (*Outcome, error) {
	for mayReread := true; ; mayReread = false {
		var held *Outcome
		for _, step := range k.steps {
			verdict := k.book.Check(&step.Step, seen)
			k.addWatches(step, seen.Name, verdict.Watches)
			if len(verdict.Issues) > 0 && held == nil {
				held = holdOutcome(step, seen.Name, verdict.Issues...)
			}
		}
		if held == nil {
			return nil, nil
		}
		if mayReread {
			if hasRead, err := k.book.reread(ctx); err != nil {
				return nil, err
			} else if hasRead {
				continue
			}
		}
		return k.book.refuse(ctx, held)
	}
}

func holdOutcome(step *checkedStep, table string, issues ...contracts.Issue) *Outcome {
	return &Outcome{
		Action: Fail, Reason: contracts.Describe(issues), code: issues[0].Code(), step: step.name, table: table,
	}
}

// refuse returns the outcome of a held message, or the error of a task that cannot let it wait.
func (b *contractBook) refuse(ctx context.Context, held *Outcome) (*Outcome, error) {
	switch d := &b.deps; {
	case b.rules.IsRemoved(held.table):
		return &Outcome{Action: Drop, Bypassed: true}, nil
	case d.Pipeline == "":
		return nil, configdef.Errorf("the step stops at table %s: %s. Change the step to cover the new name. If that "+
			"hides nothing from it, add it to %s, as TABLE or TABLE.COLUMN", held.table, held.Reason,
			configdef.Ref("function.renames.accepted"))
	case d.Settings.Dead.TolerateAll && b.isStored():
		// The task would lose the whole table, or put its rows into the dead letter queue.
		if err := b.save(ctx); err != nil {
			return nil, err
		}
		return nil, held.Cause()
	}
	return held, nil
}

// learn adds the effects of a function's calls to the contracts of its step, durably.
func (k *checkpoint) learn(ctx context.Context, effects []change.EffectNote) error {
	for _, e := range effects {
		for _, table := range k.tablesByRows[change.EffectID{Schema: e.Schema, Table: e.Table}] {
			if k.book.Learn(k.steps[0].ID, table, e.Columns, e.DropsRows) {
				clear(k.passed) // the columns to watch depend on the contract
				k.watches[table] = slices.DeleteFunc(k.watches[table], func(w stepWatch) bool {
					return w.UntilChanged && slices.Contains(e.Columns, w.Column)
				})
			}
		}
	}
	return k.book.save(ctx)
}
