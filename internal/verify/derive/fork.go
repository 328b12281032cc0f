package derive

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// Fork is a copy of a Route for another goroutine. It has its own engine, and knows nothing about the
// results. It must compare each table at most once, because it keeps its reader of the source open.
type Fork struct {
	*Route
	Engine *Engine
}

// Fork returns a copy of the route, which the caller closes. It does no I/O.
func (r *Route) Fork() Fork {
	e := &Engine{Runtime: r.engine.Runtime, Dir: r.engine.Dir, KeysOnly: r.engine.KeysOnly, Protects: r.engine.Protects}
	var tables []connectors.SurveyedTable
	for t := range maps.Values(r.tables) {
		if t.sum == nil {
			tables = append(tables, t.SurveyedTable)
		}
	}
	var steps []definition.Step
	for _, s := range r.steps {
		steps = append(steps, s.Step)
	}
	own := e.Route(r.source, tables, steps)
	own.Effects, own.keepsReader = r.Effects, true
	return Fork{own, e}
}

// Close ends the reader and the functions.
func (f Fork) Close() {
	f.keepsReader = false
	f.closeReader()
	f.Engine.Close()
}

// Mingles reports whether the comparisons so far have seen rows of a table go to another table, or
// rows of another table come to it.
func (r *Route) Mingles(name string) bool {
	t := r.tables[name]
	for other, x := range r.results {
		if other == name && len(x.feeders) > 1 || other != name && slices.Contains(x.feeders, t) {
			return true
		}
	}
	return false
}
