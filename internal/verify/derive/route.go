package derive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/lockstep"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// ErrNotDeterministic is the error of Runtime.Open for a function that a comparison must not call.
var ErrNotDeterministic = errors.New("is not deterministic")

var errNoStart = errors.New("does not start")

// Runtime starts mappings and functions. It is safe for concurrent use.
type Runtime interface {
	// Open takes a step's keys. With onlyDeterministic, it does not configure any other function.
	Open(ctx context.Context, keys map[string]string, onlyDeterministic bool) (Function, error)
}

// Function is a running mapping or function.
type Function interface {
	// Apply returns an outcome for each message. Only the action change has messages.
	Apply(ctx context.Context, in []api.NodeMessage) ([]api.NodeOutcome, error)
	// GetsDeletes reports whether a function may change keys and tables.
	GetsDeletes() bool
	// IsCurrent reports whether the pipeline runs this version, and no other.
	IsCurrent() bool
	Close()
}

// Engine holds the running steps of one comparison or preview.
type Engine struct {
	Runtime Runtime
	// Dir takes the temporary files of joins and sums.
	Dir string
	// RowsPerSecond limits the reads from the sources. 0 means no limit.
	RowsPerSecond int
	// Pace and Share are as in verify.Options.
	Pace  func(ctx context.Context, rows int) error
	Share *lockstep.Member
	// OpenRows opens the readers in place of End.OpenRows. Optional.
	OpenRows func(context.Context, *pairing.End) (contract.RowReader, error)
	// Preview also runs the steps that are not deterministic.
	Preview bool
	// KeysOnly means that only the first rows of a table are read to learn about its results.
	KeysOnly bool
	// Protects means that the rows have protected values, which a function could print (I11).
	Protects bool

	started map[string]started
	// paced is the time at which RowsPerSecond allows the next read.
	paced time.Time
	// unpaced counts the rows that Pace has not got yet.
	unpaced int
}

type started struct {
	function Function
	err      error
}

// start returns a step's function. Routes share it, and a failed start is not repeated.
func (e *Engine) start(ctx context.Context, keys map[string]string) (Function, error) {
	if e.Protects {
		keys = maps.Clone(keys)
		keys[config.StreamProtect] = "true"
	}
	id := fmt.Sprintf("%q", keys)
	s, ok := e.started[id]
	if !ok {
		if e.started == nil {
			e.started = map[string]started{}
		}
		s.function, s.err = e.Runtime.Open(ctx, keys, !e.Preview)
		e.started[id] = s
	}
	return s.function, s.err
}

// Close ends the functions.
func (e *Engine) Close() {
	for s := range maps.Values(e.started) {
		if s.err == nil {
			s.function.Close()
		}
	}
	e.started = nil
}

// Route is the way of a source's tables to a target.
type Route struct {
	// Effects may be nil. It returns what the pipeline's tasks have seen a function do to a table.
	Effects func(context.Context, change.EffectID) change.Effect

	engine *Engine
	source *pairing.End
	steps  []*step
	// tables has those of the source and of sums, by schema.name.
	tables map[string]*table
	// results has all tables that rows have reached so far.
	results map[string]*result
	// reader is open during a comparison or a preview.
	reader contract.RowReader
}

// table is a table of the source, or the table of a sum.
type table struct {
	connectors.SurveyedTable
	name string
	// sum is nil for a table of the source.
	sum *step
}

type step struct {
	definition.Step
	index int
	// topics matches the tables whose rows the step changes. It is nil for a sum.
	topics *regexp.Regexp
	// parts are those of a join. input, by and columns describe a sum.
	parts       []*part
	input       *table
	by, columns []string

	// prepare sets the other fields of a mapping or function.
	prepared bool
	function Function
	// skipped says why the step does not run. Rows then pass it unchanged.
	skipped error
	// changes has the only columns that the step changes, if known is set.
	changes []string
	known   bool
	// keepsKeys means that the worker refuses a result with another key or table.
	keepsKeys bool
	// onRows means that the step gets typed rows. In a preview, a function may get messages instead.
	onRows bool
}

func nameOf(t *record.Table) string { return t.Database + "." + t.Name }

// Route returns the way of a source's tables through some steps. It does no I/O.
func (e *Engine) Route(source *pairing.End, tables []connectors.SurveyedTable, steps []definition.Step) *Route {
	r := &Route{engine: e, source: source, tables: map[string]*table{}, results: map[string]*result{}}
	for _, t := range tables {
		r.tables[nameOf(t.Table)] = &table{SurveyedTable: t, name: nameOf(t.Table)}
	}
	for i, given := range steps {
		s := &step{Step: given, index: i}
		v, _ := transform.Spec().Parse(s.Keys) // the plan has checked the keys that are read here
		switch {
		case v.String(transform.JoinTable) != "":
			s.topics = topicsOf(v.String(transform.JoinTable))
			parts, _ := transform.JoinParts(v)
			for _, p := range parts {
				s.parts = append(s.parts, &part{JoinPart: p, step: s, table: r.find(p.Table)})
			}
		case v.String(transform.AggregateTable) != "":
			s.by, s.columns = v.List(transform.AggregateBy), v.List(transform.AggregateSum)
			if s.input = r.find(v.String(transform.AggregateTable)); s.input != nil {
				t := sumTable(s, v.String(transform.AggregateInto))
				r.tables[t.name] = t
			}
		default:
			s.topics, _ = transform.TablePattern(s.Keys[transform.Tables])
		}
		r.steps = append(r.steps, s)
	}
	return r
}

func topicsOf(table string) *regexp.Regexp {
	pattern, _ := transform.TablePattern(regexp.QuoteMeta(table)) // quoted text always compiles
	return pattern
}

// find returns the table that a join or sum names, or nil.
func (r *Route) find(name string) *table {
	pattern := topicsOf(name)
	for _, t := range r.sortedTables() {
		if pattern.MatchString(t.Topic) {
			return t
		}
	}
	return nil
}

func (r *Route) sortedTables() []*table {
	return slices.SortedFunc(maps.Values(r.tables), func(a, b *table) int { return cmp.Compare(a.name, b.name) })
}

// Tables returns the tables of the source and of sums, by name. Those of sums have no Definition.
func (r *Route) Tables() (list []connectors.SurveyedTable) {
	for _, t := range r.sortedTables() {
		list = append(list, t.SurveyedTable)
	}
	return list
}

// stepsOf returns the steps before an index that change the rows of a table.
func (r *Route) stepsOf(t *table, until int) []*step {
	return slices.DeleteFunc(slices.Clone(r.steps[:until]), func(s *step) bool {
		return s.topics == nil || !s.topics.MatchString(t.Topic) || t.sum != nil && s.index < t.sum.index
	})
}

// walk visits a table with its steps before an index, and then the tables that these rows depend
// on.
func (r *Route) walk(t *table, until int, visit func(*table, []*step)) {
	steps := r.stepsOf(t, until)
	visit(t, steps)
	if t.sum != nil {
		r.walk(t.sum.input, t.sum.index, visit)
	}
	for _, s := range steps {
		for _, p := range s.parts {
			if p.table != nil {
				r.walk(p.table, s.index, visit)
			}
		}
	}
}

// Inputs returns the source's tables whose rows make up a schema.table.
func (r *Route) Inputs(name string) (inputs []connectors.SurveyedTable) {
	seen := map[*table]bool{}
	for _, from := range r.resultOf(name, r.tables[name]).feeders {
		r.walk(from, len(r.steps), func(t *table, _ []*step) {
			if t.sum == nil && !seen[t] {
				inputs, seen[t] = append(inputs, t.SurveyedTable), true
			}
		})
	}
	return inputs
}

// Combines reports whether a join or a sum makes the rows of a schema.table.
func (r *Route) Combines(name string) bool {
	t := r.tables[name]
	return t.sum != nil || slices.ContainsFunc(r.stepsOf(t, len(r.steps)), func(s *step) bool { return s.parts != nil })
}

// keyOf returns the key of a table, without the columns that the connector adds.
func (r *Route) keyOf(t *record.Table) []string {
	return slices.DeleteFunc(change.KeyOf(t), func(name string) bool {
		return slices.Contains(r.source.Source.Added, name)
	})
}

// prepare starts a mapping or function, or notes why it does not run.
func (r *Route) prepare(ctx context.Context, s *step) {
	if s.prepared || s.parts != nil {
		return
	}
	s.prepared = true
	text, onRows := s.Keys[transform.Mapping], true
	if m, err := mapping.Compile(text, 1); text != "" && err == nil {
		s.changes, s.known = m.Usage().Changed()
		s.known, onRows = s.known || m.IsFilter(), m.OnRows()
		s.keepsKeys = onRows && !m.UsesOp() && !strings.EqualFold(s.Keys[transform.MappingDeletes], "true")
		if !r.engine.Preview && !mapping.IsDeterministic(text) {
			s.known, s.skipped = s.known && !m.IsFilter(), ErrNotDeterministic
			return
		}
	}
	s.onRows = onRows
	switch {
	case !r.source.ReadsRows():
		s.skipped = errors.New("cannot get the rows of this source")
	case !onRows && !r.engine.Preview && !r.source.WritesPlainCanal():
		s.skipped = errors.New("reads the messages of another format")
	default:
		var err error
		if s.function, err = r.engine.start(ctx, s.Keys); errors.Is(err, ErrNotDeterministic) {
			s.skipped = err
		} else if err != nil {
			s.skipped = fmt.Errorf("%w: %s", errNoStart, fault.Gist(err.Error()))
		} else if text == "" {
			s.keepsKeys = !s.function.GetsDeletes()
		}
	}
}

// keeps reports whether the steps before an index surely leave some columns of a table as they are.
func (r *Route) keeps(ctx context.Context, t *table, until int, columns []string) bool {
	key := r.keyOf(t.Table)
	inKey := !slices.ContainsFunc(columns, func(name string) bool { return !slices.Contains(key, name) })
	return t.sum == nil && !slices.ContainsFunc(r.stepsOf(t, until), func(s *step) bool {
		r.prepare(ctx, s)
		changed := slices.ContainsFunc(columns, func(name string) bool { return slices.Contains(s.changes, name) })
		return s.parts == nil && s.skipped == nil && (!s.keepsKeys || !inKey) && (!s.known || changed)
	})
}

// scatters reports whether a function may send a table's rows to other tables.
func (r *Route) scatters(ctx context.Context, t *table) bool {
	return slices.ContainsFunc(r.stepsOf(t, len(r.steps)), func(s *step) bool {
		r.prepare(ctx, s)
		return s.function != nil && s.function.GetsDeletes()
	})
}
