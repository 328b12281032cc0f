package expansion

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Caller is a function on the way to one target, or to all.
type Caller struct {
	definition.Step
	// Target is nil for a shared step.
	Target *definition.Target
	// InSink means that the function gets only the target's tables and reloads. In a source or in a
	// connector of its own, it gets the whole stream.
	InSink bool
	// Earlier has the steps before it.
	Earlier []definition.Step
}

// Callers returns the functions of all steps and targets.
func Callers(d *definition.Definition) (all []Caller) {
	shared := definition.StepsOf(definition.AnySource, "", d.Spec.Steps)
	for i, step := range shared {
		all = append(all, Caller{Step: step, Earlier: shared[:i]})
	}
	for _, t := range d.Targets {
		steps := t.AllSteps(definition.AnySource)
		outside := len(steps) - t.InsideSink(steps)
		for i, step := range steps {
			if step.Alias == definition.AliasFunction {
				step.Label, step.Owner = t.Name, t.Name
			}
			all = append(all, Caller{Step: step, Target: &t, InSink: i >= outside, Earlier: slices.Concat(shared, steps[:i])})
		}
	}
	return slices.DeleteFunc(all, func(c Caller) bool { return !definition.RunsFunction(c.Keys) })
}

// Gets reports whether the rows of a table reach the function. The table of a sum exists only
// behind it.
func (c Caller) Gets(p *stored.Pipeline, table string) bool {
	_, name, _ := strings.Cut(table, ".")
	exists := p.InputOf(table) == table ||
		slices.ContainsFunc(c.Earlier, func(s definition.Step) bool { return s.SumTable() == name })
	return exists && c.Applies(table) && (!c.InSink || p.Delivers(c.Target.Name, table))
}
