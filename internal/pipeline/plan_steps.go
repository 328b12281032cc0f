package pipeline

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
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
		if err != nil || !m.OnRows() || len(step.Config) > 0 {
			return // later steps get unknown columns
		}
		applies, failed := matcher(step.Tables...), map[string][]string{}
		for i, t := range p.out.Tables {
			if rows[i] == nil || len(step.Tables) > 0 && !applies(t.Table) {
				continue
			}
			action, row, err := m.ApplyRow(ctx, &mapping.Change{Op: "insert", Table: p.surveyed[i].Table.Name, Row: rows[i]})
			if cause := certainFailure(step.Mapping, rows[i], err); cause != "" {
				failed[cause] = append(failed[cause], t.Table)
			}
			if action != mapping.Keep {
				rows[i] = row
			}
		}
		for _, cause := range slices.Sorted(maps.Keys(failed)) {
			p.add(p.stepSeverity(), fmt.Sprint(api.RoleStep, " ", n+1), connectors.Finding{
				Message: fmt.Sprintf("The step fails for %s: %s.", enumerate(failed[cause]), cause),
				Fix:     "Correct the mapping, or limit the step with tables.",
			})
		}
	}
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
	if missing && read && !slices.ContainsFunc(row, func(c mapping.Column) bool { return c.Name == name }) {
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
	}
	return row
}
