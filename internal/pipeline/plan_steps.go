package pipeline

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
)

// sampleCostMax bounds the evaluation of a mapping for one table.
const sampleCostMax = 10_000

// checkMappings runs an invented row of each table through the steps. The compiler does not know the columns, so it
// accepts a mapping such as row.email, which would fail at the first row.
func (p *planner) checkMappings(ctx context.Context) {
	rows := make([][]mapping.Column, len(p.surveyed)) // nil once a step has dropped the row, or failed
	for i, t := range p.surveyed {
		rows[i] = sampleRow(t.Table)
	}
	for n, step := range p.spec.Steps {
		m, err := mapping.Compile(step.Mapping, sampleCostMax)
		if err != nil || !m.OnRows() || !embedStep(settings{}, step.Config) {
			return // later steps get unknown columns
		}
		for _, message := range p.tryMapping(ctx, step, m, rows) {
			p.add(p.stepSeverity(), fmt.Sprint(api.RoleStep, " ", n+1), connectors.Finding{
				Code: connectors.CodeStepFails, Message: message,
				Fix: "Correct the mapping or the step's tables. The case of names matters.",
			})
		}
	}
}

// tryMapping replaces the rows by a step's results, and returns the step's problems.
func (p *planner) tryMapping(ctx context.Context, step api.PipelineStep, m *mapping.Mapping, rows [][]mapping.Column,
) (problems []string) {
	applies, failed, unused := matcher(step.Tables...), map[string][]string{}, slices.Clone(m.MaskedColumns())
	for i, t := range p.out.Tables {
		if len(step.Tables) > 0 && !applies(t.Table) {
			continue
		}
		unused = slices.DeleteFunc(unused, func(name string) bool { return rows[i] == nil || hasColumn(rows[i], name) })
		if rows[i] == nil {
			continue
		}
		table := p.surveyed[i].Table
		action, row, err := m.ApplyRow(ctx, &mapping.Change{Op: "insert", Table: table.Name, Row: rows[i]})
		cause := certainFailure(step.Mapping, rows[i], err)
		if action == mapping.Replace {
			cause = maskFailure(step, m, table, rows[i], row)
		}
		if cause != "" {
			failed[cause] = append(failed[cause], t.Table)
		}
		if action != mapping.Keep {
			rows[i] = withValues(row)
		}
	}
	for _, cause := range slices.Sorted(maps.Keys(failed)) {
		problems = append(problems, fmt.Sprintf("The step fails for %s: %s.", enumerate(failed[cause]), cause))
	}
	if len(unused) > 0 && len(step.Tables) == 0 {
		problems = append(problems, fmt.Sprintf("The step masks %s, but no table has such a column.", enumerate(unused)))
	}
	return problems
}

func hasColumn(row []mapping.Column, name string) bool {
	return slices.ContainsFunc(row, func(c mapping.Column) bool { return c.Name == name })
}

// maskFailure says why a mask would fail or miss its column, or returns "".
func maskFailure(step api.PipelineStep, m *mapping.Mapping, t *record.Table, before, after []mapping.Column) string {
	for _, name := range m.MaskedColumns() {
		isKey := slices.ContainsFunc(t.RecordKey(), func(at int) bool { return t.Columns[at].Name == name })
		kept := slices.ContainsFunc(after, func(c mapping.Column) bool { return c.Name == name && c.Origin != nil })
		switch {
		case len(step.Tables) > 0 && !hasColumn(before, name):
			return "there is no column " + name
		case slices.ContainsFunc(before, func(c mapping.Column) bool {
			return strings.EqualFold(c.Name, name) && !slices.Contains(m.MaskedColumns(), c.Name)
		}):
			return "a column differs from " + name + " only in case, and would pass unmasked"
		case isKey && !kept && !m.UsesOp():
			return "a change of the key column " + name + " needs transform.mapping.deletes=true in the step's config"
		}
	}
	return ""
}

// checkFirstStep warns if the first step could be a mask, but runs behind the source's topic.
func (p *planner) checkFirstStep() {
	steps := p.spec.Steps
	if len(steps) > 0 && steps[0].Mapping+steps[0].Function != "" && !embedStep(settings{}, steps[0].Config) {
		p.add(api.SeverityWarning, "step 1", connectors.Finding{
			Code:    connectors.CodeUnmaskedInKafka,
			Message: "The step's config needs a connector of its own, so the rows reach Kafka before the step changes them.",
			Fix:     "To keep values out of Kafka, mask them in a first step without such a config.",
		})
	}
}

// checkPastRows warns of targets that keep the values which a new or changed step masks or removes.
func (p *planner) checkPastRows() {
	isNew := func(step api.PipelineStep) bool {
		return !slices.ContainsFunc(p.old.Spec.Steps, func(old api.PipelineStep) bool { return reflect.DeepEqual(old, step) })
	}
	if !slices.ContainsFunc(p.spec.Steps, isNew) || p.action == api.PlanChange {
		return
	}
	var before []target
	if d, err := define(p.old.Spec); err == nil {
		before = d.targets
	}
	for _, t := range p.targets {
		shape, written := t.Shape, p.hasCopies(t)
		for _, old := range before {
			if old.locate(old.Schema+".") == t.locate(t.Schema+".") {
				if written = true; shape == shapeMirror {
					shape = old.Shape // its rows go aside
				}
			}
		}
		kept, fix := "With the shape "+shape+", it keeps past rows", "another database or schema. Then drop the old copies, "+
			"and their tables NAME__old_HASH."
		if t.endpoint.Target.Log {
			kept, fix = "It keeps its earlier files", "another path. Then delete the old files."
		}
		if written && (shape != shapeMirror || t.endpoint.Target.Log) {
			p.add(api.SeverityWarning, t.Name, connectors.Finding{
				Code: connectors.CodeRemovedColumnKept,
				Message: fmt.Sprintf("The new steps cannot remove data from the target %q. %s, with the values that a "+
					"step now masks or removes.", t.Name, kept),
				Fix: "If these values must go, give the target " + fix,
			})
		}
	}
}

// hasCopies reports whether a target already has one of the planned tables.
func (p *planner) hasCopies(t target) bool {
	return slices.ContainsFunc(p.out.Tables, func(table api.PlannedTable) bool {
		return slices.ContainsFunc(table.Copies, func(c api.PlannedCopy) bool { return c.Target == t.Name && c.Exists })
	})
}

// certainFailure describes a mapping's error, unless invented values may have caused it.
func certainFailure(expression string, row []mapping.Column, err error) string {
	if err == nil {
		return ""
	}
	if strings.HasPrefix(err.Error(), "the mapping returned a ") {
		return "the mapping returns a single value, but must return a row, true or false"
	}
	name, missing := strings.CutPrefix(err.Error(), "no such key: ")
	read, _ := regexp.MatchString(`\brow\.`+regexp.QuoteMeta(name)+`\b`, expression) // otherwise it is a member of JSON
	if missing && read && !hasColumn(row, name) {
		return "there is no column " + name
	}
	return ""
}

func sampleRow(t *record.Table) []mapping.Column {
	row := make([]mapping.Column, len(t.Columns))
	for i, c := range t.Columns {
		switch row[i].Name = c.Name; c.Family {
		case record.FamilyBoolean, record.FamilyBit, record.FamilyTinyInt:
			row[i].Value = true
		case record.FamilySmallInt, record.FamilyMediumInt, record.FamilyInt, record.FamilyBigInt:
			row[i].Value = int64(1)
		case record.FamilyDecimal, record.FamilyNumeric, record.FamilyFloat, record.FamilyDouble:
			row[i].Value = json.Number("1.5")
		case record.FamilyJSON:
			row[i].Value = json.RawMessage("{}")
		default:
			row[i].Value = "1"
		}
		row[i].Origin = row[i].Value
	}
	return row
}

// withValues restores the values of unchanged columns, for which a mapping returns only the origin.
func withValues(row []mapping.Column) []mapping.Column {
	for i, c := range row {
		if c.Origin != nil {
			row[i].Value = c.Origin
		}
	}
	return row
}
