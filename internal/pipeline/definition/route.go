package definition

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/contracts"
)

// Step is a step on the way from one source to one target.
type Step struct {
	api.PipelineStep
	// Label names the step for users, as in "step 2" or "step 1 of warehouse".
	Label string
	// Keys is the config with which a transform connector would run the step, without topics.
	Keys map[string]string
	// Alias names the step's transform or connector. Owner is its target, or empty.
	Alias, Owner string
}

// Applies reports whether a step's tables include a schema.table.
func (s Step) Applies(table string) bool { return len(s.Tables) == 0 || Matcher(s.Tables...)(table) }

// NameOf returns a target's name, or the default name.
func NameOf(t api.PipelineTarget) string { return cmp.Or(t.Name, api.RoleTarget) }

// StepsOf labels the steps of a target, or those of the pipeline if target is empty.
func StepsOf(source, target string, list []api.PipelineStep) (steps []Step) {
	for i, step := range list {
		label := fmt.Sprint("step ", i+1)
		if target != "" {
			label += " of " + target
		}
		steps = append(steps, Step{
			PipelineStep: step, Label: label, Keys: StepConfig(source, step), Alias: fmt.Sprint("step", i+1), Owner: target,
		})
	}
	return steps
}

// EveryStep returns the steps of a spec and of all its targets.
func EveryStep(spec api.PipelineSpec) []Step {
	spec = WithEnumKeys(spec)
	steps := StepsOf(AnySource, "", spec.Steps)
	for _, t := range spec.Targets {
		steps = append(steps, StepsOf(AnySource, NameOf(t), t.Steps)...)
	}
	return steps
}

// MappingNeeds reports false unless the step is a valid mapping.
func (s Step) MappingNeeds() (_ contracts.Needs, ok bool) {
	if s.Mapping == "" {
		return contracts.Needs{}, false
	}
	m, err := InspectMapping(s.Mapping)
	if err != nil {
		return contracts.Needs{}, false
	}
	return contracts.OfMapping(s.Mapping, len(s.Tables) > 0, m.OnRows()), true
}

// IsOperator reports whether the step is a join or a sum.
func (s Step) IsOperator() bool { return s.Keys[KeyJoinTable] != "" || s.Keys[KeySumTable] != "" }

// JoinedTables returns the table that a join or sum writes, followed by those that it reads. Each
// is a name with or without its schema. Other steps have none.
func (s Step) JoinedTables() (tables []string) {
	output := cmp.Or(s.SumTable(), s.Keys[KeyJoinTable])
	if output == "" {
		return nil
	}
	tables = []string{output}
	for key, table := range s.Keys {
		if key == KeySumTable || strings.HasPrefix(key, "join.") && strings.HasSuffix(key, ".table") {
			tables = append(tables, table)
		}
	}
	for i, table := range tables {
		if strings.Count(table, ".") > 1 { // it begins with the source's name
			_, tables[i], _ = strings.Cut(table, ".")
		}
	}
	return tables
}
