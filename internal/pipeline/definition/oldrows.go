package definition

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/connectors/transform/mapping"
)

// OldRowTables returns transform.old.rows for a step: the tables whose old rows a later step or
// target can read. It is empty if there are none.
func (d *Definition) OldRowTables(step Step) string {
	var patterns []string
	for _, t := range d.Targets {
		route := slices.Concat(StepsOf(AnySource, "", d.Spec.Steps), StepsOf(AnySource, t.Name, t.Steps))
		at := slices.IndexFunc(route, func(s Step) bool { return s.Label == step.Label })
		if at < 0 {
			continue
		}
		add := func(tables []string, earlier []Step) {
			if len(tables) == 0 || slices.ContainsFunc(earlier, Step.mayRenameTables) {
				tables = AllTables
			}
			patterns = append(patterns, tables...)
		}
		if t.Endpoint.Target.Events {
			add(t.Tables, route[:at])
		}
		for i := at + 1; i < len(route); i++ {
			if route[i].readsChangesOf(step) {
				add(route[i].Tables, route[:i])
			}
		}
	}
	if len(patterns) == 0 {
		return ""
	}
	slices.Sort(patterns)
	return cmp.Or(AnyOf(slices.Compact(patterns)...), ".*")
}

func (s Step) mayRenameTables() bool { return s.Mapping == "" && !s.IsOperator() }

// readsChangesOf reports whether a step may need more of an earlier step than its new rows. Nothing
// tells which fields a function reads. A join or sum passes on transactions only with old rows.
func (s Step) readsChangesOf(earlier Step) bool {
	if s.Mapping == "" {
		return !s.IsOperator()
	}
	return UsageOf(s.Mapping).NeedsOldValues() ||
		earlier.IsOperator() && !mapping.IsDeterministic(s.Mapping)
}
