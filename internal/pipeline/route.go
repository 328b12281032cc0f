package pipeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
)

// Step is a step on the way from one source to one target.
type Step struct {
	api.PipelineStep
	// Label names the step for users, as in "step 2" or "step 1 of warehouse".
	Label string
	// Keys is the config with which a transform connector would run the step, without topics.
	Keys map[string]string
	// alias names the step's transform or connector. owner is its target, or empty.
	alias, owner string
}

// Applies reports whether a step's tables include a schema.table.
func (s Step) Applies(table string) bool { return len(s.Tables) == 0 || matcher(s.Tables...)(table) }

// Route returns the steps between a source and a target, which are names in the spec. With an empty
// target, it returns the steps that all targets share.
func (p *Pipeline) Route(source, target string) []Step {
	spec := withEnumKeys(p.Spec)
	steps := stepsOf(source, "", spec.Steps)
	if at := slices.IndexFunc(spec.Targets, func(t api.PipelineTarget) bool { return nameOf(t) == target }); at >= 0 {
		steps = append(steps, stepsOf(source, target, spec.Targets[at].Steps)...)
	}
	return steps
}

// Copies reports whether a target keeps a copy of a schema.table. Targets of events keep none.
func (p *Pipeline) Copies(target Member, table string) bool {
	return !target.AsTarget().Events && p.delivers(target.Part, table)
}

// delivers reports whether a target's tables include a schema.table.
func (p *Pipeline) delivers(target, table string) bool {
	return slices.ContainsFunc(p.Spec.Targets, func(t api.PipelineTarget) bool {
		return nameOf(t) == target && (len(t.Tables) == 0 || matcher(t.Tables...)(table))
	})
}

func nameOf(t api.PipelineTarget) string { return cmp.Or(t.Name, api.RoleTarget) }

// stepsOf labels the steps of a target, or those of the pipeline if target is empty.
func stepsOf(source, target string, list []api.PipelineStep) (steps []Step) {
	for i, step := range list {
		label := fmt.Sprint("step ", i+1)
		if target != "" {
			label += " of " + target
		}
		steps = append(steps, Step{
			PipelineStep: step, Label: label, Keys: stepConfig(source, step), alias: fmt.Sprint("step", i+1), owner: target,
		})
	}
	return steps
}

// everyStep returns the steps of a spec and of all its targets.
func everyStep(spec api.PipelineSpec) []Step {
	spec = withEnumKeys(spec)
	steps := stepsOf(anySource, "", spec.Steps)
	for _, t := range spec.Targets {
		steps = append(steps, stepsOf(anySource, nameOf(t), t.Steps)...)
	}
	return steps
}

// inputOf returns the source's table whose reload also reloads a schema.table. For the table of a sum,
// that is another one.
func (p *Pipeline) inputOf(table string) string {
	schema, name, _ := strings.Cut(table, ".")
	for _, step := range everyStep(p.Spec) {
		if input := step.Keys[keySumTable]; step.sumTable() == name {
			return schema + "." + input[strings.LastIndexByte(input, '.')+1:]
		}
	}
	return table
}
