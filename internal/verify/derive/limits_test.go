package derive

import (
	"context"
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// onlyMappings is a Runtime in which no function is deterministic.
type onlyMappings struct{ workerMapping }

func (m onlyMappings) Open(ctx context.Context, keys map[string]string, strict bool) (Function, error) {
	if keys[transform.Mapping] == "" {
		return nil, ErrNotDeterministic
	}
	return m.workerMapping.Open(ctx, keys, strict)
}

// A difference without a doubt is repaired, and a repair deletes the extra rows. The cases are
// those of "Through the steps" in docs/reference/comparison.md.
func TestStepsThatCannotRunLimitTheComparison(t *testing.T) {
	type keys = map[string]string
	mapping := func(text string) keys { return keys{transform.Mapping: text} }
	function := keys{transform.Name: "f"}
	elsewhere := keys{transform.Name: "f", transform.Tables: "public.x"}
	sum := func(column string) keys {
		return keys{
			transform.AggregateTable: "public.people", transform.AggregateInto: "totals",
			transform.AggregateBy: "n", transform.AggregateSum: column,
		}
	}
	total := []string{"total"}
	changes, drops := change.Effect{Whole: true, Columns: total}, change.Effect{Whole: true, DropsRows: true}
	const people, totals = "public.people", "public.totals"
	for name, c := range map[string]struct {
		table     string
		steps     []keys
		effect    change.Effect
		unchecked []string
		hasDoubt  bool
	}{
		"mask":                   {people, []keys{mapping(`row.change("total", 0)`)}, changes, nil, false},
		"filter":                 {people, []keys{mapping(`row.n > 1`)}, changes, nil, false},
		"column from the time":   {people, []keys{mapping(`row.change("total", commit_time)`)}, drops, total, false},
		"filter by operation":    {people, []keys{mapping(`op == "insert"`)}, changes, nil, true},
		"function":               {people, []keys{function}, changes, total, false},
		"function that drops":    {people, []keys{function}, drops, nil, false},
		"function without load":  {people, []keys{function}, change.Effect{Columns: total}, nil, true},
		"unknown function":       {people, []keys{function}, change.Effect{}, nil, true},
		"function changes keys":  {people, []keys{function}, change.Effect{Whole: true, Rekeys: true}, nil, true},
		"earlier step reads":     {people, []keys{mapping(`row.total > 1`), function}, changes, total, false},
		"later step reads":       {people, []keys{function, mapping(`row.total > 1`)}, changes, total, true},
		"later step reads other": {people, []keys{function, mapping(`row.n > 1`)}, changes, total, false},
		"step follows drops":     {people, []keys{function, mapping(`row.n > 1`)}, drops, nil, true},
		"other table's function": {people, []keys{elsewhere}, changes, nil, false},
		"sum reads":              {totals, []keys{function, sum("total")}, changes, nil, true},
		"sum reads other":        {totals, []keys{function, sum("id")}, changes, nil, false},
		"sum follows drops":      {totals, []keys{function, sum("id")}, drops, nil, true},
	} {
		var steps []definition.Step
		for _, given := range c.steps {
			steps = append(steps, definition.Step{Label: "step", Keys: given})
		}
		got := routeOfPeople(t, steps, c.effect).Examine(t.Context(), c.table)
		if !slices.Equal(got.Unchecked, c.unchecked) || (got.Doubt != "") != c.hasDoubt {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

// routeOfPeople returns a route from a source that is never connected.
func routeOfPeople(t *testing.T, steps []definition.Step, effect change.Effect) *Route {
	plugin, _ := connectors.Lookup("postgres")
	people := connectors.SurveyedTable{Topic: "shop.public.people", Table: &record.Table{
		Database: "public", Name: "people", Key: []int{0},
		Columns: []record.Column{{Name: "id"}, {Name: "n"}, {Name: "total"}},
	}}
	engine := &Engine{Runtime: onlyMappings{}}
	t.Cleanup(engine.Close)
	source := &pairing.End{Plugin: plugin, Task: pairing.TaskOf(plugin)}
	r := engine.Route(source, []connectors.SurveyedTable{people}, steps)
	r.Effects = func(context.Context, change.EffectID) change.Effect { return effect }
	return r
}
