package derive

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/format/change"
)

// Limits says how far a comparison can follow the steps of a table.
type Limits struct {
	// Unchecked are the columns that a skipped step may change.
	Unchecked []string
	// Doubt names a skipped step that may cause any difference, and says why it is skipped.
	Doubt string
	// StartFailed means that Doubt names a step that has failed to start. A later comparison may be able to run it.
	StartFailed bool
	// Function names a skipped function, or is empty. Effect sums up all such functions.
	Function string
	Effect   change.Effect
	// NeedsLoad means that the effect of the doubted function would be known after a load.
	NeedsLoad bool
	// runs means that a step changes the rows. Otherwise the source's table stands for them.
	runs bool
}

// Runs reports whether the comparison passes the table's rows through a step.
func (l Limits) Runs() bool { return l.runs }

func (l *Limits) doubt(s *step, more string) {
	if l.Doubt == "" {
		l.Doubt = fmt.Sprintf("%s %v%s", s.Label, s.skipped, more)
		l.StartFailed = errors.Is(s.skipped, errNoStart)
	}
}

// Examine starts the steps of a schema.table.
func (r *Route) Examine(ctx context.Context, name string) (l Limits) {
	root := r.tables[name]
	r.walk(root, len(r.steps), func(t *table, steps []*step) {
		l.runs = l.runs || t.sum != nil
		last, effect := r.followSteps(ctx, t, steps, &l)
		switch {
		case last == nil:
		case t == root:
			l.Unchecked, l.Effect = append(l.Unchecked, effect.Columns...), l.Effect.Union(effect)
		case effect.Drops() || r.operatorsRead(t, effect.Columns):
			l.doubt(last, "")
		}
		root = nil // a join can visit its own table again, as a part
	})
	return l
}

// followSteps returns the joint effect of a table's skipped steps, and the last of these. A step that
// runs gets the rows without that effect, so it must not depend on it.
func (r *Route) followSteps(ctx context.Context, t *table, steps []*step, l *Limits) (last *step, all change.Effect) {
	for _, s := range steps {
		r.prepare(ctx, s)
		if s.skipped == nil {
			l.runs = true
			if all.Drops() || s.mayRead(all.Columns) {
				l.doubt(last, "")
			}
			continue
		}
		switch effect := r.effectOf(ctx, t, s, l); {
		case effect.Rekeys:
			l.doubt(s, ", and changes keys")
		case !effect.Whole:
			l.NeedsLoad = l.NeedsLoad || l.Doubt == "" && len(effect.Columns) > 0
			l.doubt(s, "")
		default:
			last, all = s, all.Union(effect)
		}
	}
	return last, all
}

// effectOf returns the effect of a skipped step.
func (r *Route) effectOf(ctx context.Context, t *table, s *step, l *Limits) change.Effect {
	name := s.Keys[transform.Name]
	switch {
	case s.known:
		return change.Effect{Columns: s.changes, Whole: true}
	case name == "" || r.Effects == nil:
		return change.Effect{}
	}
	l.Function = s.Label
	return r.Effects(ctx, change.EffectID{Function: name, Schema: t.Table.Database, Table: t.Table.Name})
}

func overlaps(a, b []string) bool {
	return slices.ContainsFunc(a, func(name string) bool { return slices.Contains(b, name) })
}

// mayRead reports whether the results of a step may depend on some columns of its own table.
func (s *step) mayRead(columns []string) bool {
	if len(columns) == 0 {
		return false
	}
	if s.parts != nil {
		return slices.ContainsFunc(s.parts, func(p *part) bool { return overlaps(p.RootOn, columns) })
	}
	var f footprint
	text := s.Keys[transform.Mapping]
	return text == "" || !f.add(text) || overlaps(f.reads, columns)
}

// operatorsRead reports whether a join or sum reads some columns of another table than its own.
func (r *Route) operatorsRead(t *table, columns []string) bool {
	partReads := func(p *part) bool {
		return p.table == t && (len(p.Columns) == 0 || overlaps(p.Columns, columns) || overlaps(p.On, columns))
	}
	return len(columns) > 0 && slices.ContainsFunc(r.steps, func(s *step) bool {
		return s.input == t && (overlaps(s.by, columns) || overlaps(s.columns, columns)) ||
			slices.ContainsFunc(s.parts, partReads)
	})
}
