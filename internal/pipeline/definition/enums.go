package definition

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
)

const (
	EnumNames, EnumNumbers = "names", "numbers"
	// KeyEnumNames is the key of a sink that stores whole messages for people to read.
	KeyEnumNames = "enum.names"
)

// NumbersEnums reports whether the source writes ENUM and SET values as numbers.
func (s Source) NumbersEnums() bool {
	return s.Endpoint.Source.NumbersEnums && s.Config["value.converter.canal.enum.mode"] != "name"
}

// ChooseEnums returns the value of the key enums that a change stores. The default is names. It is
// left out if no source writes numbers, because it then has no effect.
func ChooseEnums(spec api.PipelineSpec) string {
	if spec.Enums != "" {
		return spec.Enums
	}
	if d, err := Define(spec); err == nil && slices.ContainsFunc(d.Sources, Source.NumbersEnums) {
		return EnumNames
	}
	return ""
}

// WithEnumKeys returns a spec whose steps have the config key for its choice of enums. So a change of
// that choice counts as a change of those steps.
func WithEnumKeys(spec api.PipelineSpec) api.PipelineSpec {
	if spec.Enums != EnumNames {
		return spec
	}
	spec.Steps, spec.Targets = stepsWithEnumKey(spec.Steps), slices.Clone(spec.Targets)
	for i := range spec.Targets {
		t := &spec.Targets[i]
		t.Steps = stepsWithEnumKey(t.Steps)
		if t.Function != "" {
			t.Config = withDefault(t.Config, transform.EnumNames, "true")
		}
	}
	return spec
}

func stepsWithEnumKey(steps []api.PipelineStep) []api.PipelineStep {
	steps = slices.Clone(steps)
	for i, step := range steps {
		if step.Function != "" || isMessageMapping(step) {
			steps[i].Config = withDefault(step.Config, transform.EnumNames, "true")
		}
	}
	return steps
}

func withDefault(c Settings, key, value string) Settings {
	out := Settings{key: value}
	maps.Copy(out, c)
	return out
}

func isMessageMapping(step api.PipelineStep) bool {
	if step.Mapping == "" {
		return false
	}
	m, err := InspectMapping(step.Mapping)
	return err == nil && !m.OnRows()
}
