package pipeline

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
)

const (
	enumNames, enumNumbers = "names", "numbers"
	// keyEnumNames is the key of a sink that stores whole messages for people to read.
	keyEnumNames = "enum.names"
	enumsFix     = "Set enums: names to see the names, or enums: numbers to keep the numbers."
)

// chooseEnums returns the value of the key enums that a change stores.
func chooseEnums(spec api.PipelineSpec, old *Pipeline) string {
	if spec.Enums != "" || old.Index != 0 {
		return cmp.Or(spec.Enums, old.Spec.Enums)
	}
	d, err := define(spec)
	if err == nil && slices.ContainsFunc(d.sources, source.numbersEnums) {
		return enumNames
	}
	return ""
}

func (s source) numbersEnums() bool {
	return s.endpoint.Source.NumbersEnums && s.Config["value.converter.canal.enum.mode"] != "name"
}

// withEnumKeys returns a spec whose steps have the config key for its choice of enums. So a change of
// that choice counts as a change of those steps.
func withEnumKeys(spec api.PipelineSpec) api.PipelineSpec {
	if spec.Enums != enumNames {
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

func withDefault(c settings, key, value string) settings {
	out := settings{key: value}
	maps.Copy(out, c)
	return out
}

func isMessageMapping(step api.PipelineStep) bool {
	if step.Mapping == "" {
		return false
	}
	m, err := mapping.Compile(step.Mapping, sampleCostMax)
	return err == nil && !m.OnRows()
}

// needsEnumNames reports whether a member has a key that workers of earlier releases do not know.
func (m Member) needsEnumNames() bool {
	for key := range m.Config {
		if strings.HasSuffix(key, keyEnumNames) {
			return true
		}
	}
	return false
}

// enumNumberReaders names the steps and targets that see numbers, although no user has chosen that.
func (d *definition) enumNumberReaders() (readers []string) {
	if d.spec.Enums != "" || !slices.ContainsFunc(d.sources, source.numbersEnums) {
		return nil
	}
	for _, step := range everyStep(d.spec) {
		if isMessageMapping(step.PipelineStep) {
			readers = append(readers, step.Label)
		}
	}
	for _, t := range d.targets {
		if t.hasKey(keyEnumNames) {
			readers = append(readers, t.Name)
		}
	}
	return readers
}

// checkEnums names the columns whose values are numbers for a step or an audit log.
func (p *planner) checkEnums() {
	readers := p.enumNumberReaders()
	var columns []string
	for _, s := range p.surveyed {
		for _, c := range s.Table.Columns {
			if c.Family == record.FamilyEnum || c.Family == record.FamilySet {
				columns = append(columns, s.Table.Database+"."+s.Table.Name+"."+c.Name)
			}
		}
	}
	if len(columns) == 0 {
		return
	}
	for _, reader := range readers {
		p.add(api.SeverityWarning, reader, connectors.Finding{
			Code: connectors.CodeValuesChanged, Fix: enumsFix,
			Message: "It gets numbers for the ENUM and SET values of " + enumerateColumns(columns) + ".",
		})
	}
}

// enumNotes is checkEnums for the status, which does not know the columns.
func (p *Pipeline) enumNotes() []string {
	if p.Spec.Enums != "" || !slices.ContainsFunc(p.Members, func(m Member) bool { return m.AsSource().NumbersEnums }) {
		return nil
	}
	d, err := define(p.Spec)
	if err != nil {
		return nil
	}
	if readers := d.enumNumberReaders(); len(readers) > 0 {
		return []string{"Any ENUM and SET values are numbers for " + enumerate(readers) + ". " + enumsFix}
	}
	return nil
}
