package planning

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// addSums adds the tables that sums create.
func (p *planRun) addSums() {
	p.owners = map[int]string{}
	for _, step := range definition.EveryStep(p.Spec) {
		for _, i := range p.tablesNamed(step.Keys[definition.KeySumTable]) {
			input, source := p.surveyed[i].Table, p.out.Tables[i].Source
			t := &record.Table{Database: input.Database, Catalog: input.Catalog, Name: step.SumTable(), Key: []int{0}}
			add := func(name, declaration string) {
				c := record.ParseCanalType(declaration)
				c.Name, c.Nullable = name, len(t.Columns) > 0
				t.Columns = append(t.Columns, c)
			}
			add("group_key", "varchar(255)")
			t.Columns = append(t.Columns, slices.DeleteFunc(slices.Clone(input.Columns), func(c record.Column) bool {
				return !slices.Contains(definition.SplitList(step.Keys["aggregate.by"]), c.Name)
			})...)
			add("row_count", "bigint")
			for _, name := range definition.SplitList(step.Keys["aggregate.sum"]) {
				add("sum_"+name, "decimal(38,9)")
			}
			name := t.Database + "." + t.Name
			p.owners[len(p.surveyed)] = step.Owner
			p.surveyed = append(p.surveyed, connectors.SurveyedTable{
				Table: t, Definition: &connectors.TableDefinition{}, Topic: source + "." + name, Rows: -1, Bytes: -1,
			})
			p.out.Tables = append(p.out.Tables, api.PlannedTable{
				Source: source, Table: name, Rows: -1, Bytes: -1, Copies: []api.PlannedCopy{},
			})
		}
	}
}

// tryOperator checks the tables and columns of a join or sum, and adds a join's columns to its rows.
func (p stepTrial) tryOperator(step definition.Step) (problems []string) {
	need := func(table string, columns ...string) []int {
		found, sources := p.tablesNamed(table), map[string]bool{}
		if len(found) == 0 {
			problems = append(problems, fmt.Sprintf("No copied table has the name %q.", table))
		}
		for _, i := range found {
			t := p.out.Tables[i]
			if sources[t.Source] {
				problems = append(problems, fmt.Sprintf("Several tables have the name %s: write %s.", table, t.Table))
			}
			if sources[t.Source] = true; len(p.surveyed[i].Table.RecordKey()) == 0 {
				problems = append(problems, fmt.Sprintf("Table %s has no key, which joins and sums need.", t.Table))
			}
			for _, column := range columns {
				if p.rows[i] != nil && !hasColumn(p.rows[i], column) {
					problems = append(problems, fmt.Sprintf("Table %s has no column %s.", t.Table, column))
				}
			}
		}
		return found
	}
	if table := step.Keys[definition.KeySumTable]; table != "" {
		for _, i := range need(table, definition.SplitList(step.Keys["aggregate.by"]+","+step.Keys["aggregate.sum"])...) {
			for _, column := range definition.SplitList(step.Keys["aggregate.sum"]) {
				if p.kindOf(i, p.rows[i], column) == kindText {
					p.warnOfTypes(step, "The step adds up %s, which is text. It fails at a value that is no number.", column)
				}
			}
		}
		return problems
	}
	var rootColumns, added []string
	for _, key := range slices.Sorted(maps.Keys(step.Keys)) {
		prefix, isPart := strings.CutSuffix(key, ".on")
		if !isPart || !strings.HasPrefix(key, "join.") {
			continue
		}
		name, columns := strings.TrimPrefix(prefix, "join."), definition.SplitList(step.Keys[prefix+".columns"])
		if as := step.Keys[prefix+".as"]; as == "object" || as == "list" {
			added = append(added, name)
		} else {
			for _, column := range columns {
				added = append(added, name+"_"+column)
			}
		}
		for _, pair := range definition.SplitList(step.Keys[key]) {
			root, own, _ := strings.Cut(pair, "=")
			root, own = strings.TrimSpace(root), strings.TrimSpace(own)
			rootColumns, columns = append(rootColumns, root), append(columns, own)
			a, b := p.kindIn(step.Keys[definition.KeyJoinTable], root), p.kindIn(step.Keys[prefix+".table"], own)
			if a != b && a != "" && b != "" {
				p.warnOfTypes(step, "The step joins %s, which is %s, with %s, which is %s.", root, a, own, b)
			}
		}
		parts := need(step.Keys[prefix+".table"], columns...)
		for _, root := range p.tablesNamed(step.Keys[definition.KeyJoinTable]) {
			t := p.out.Tables[root]
			if len(parts) > 0 && !slices.ContainsFunc(parts, func(i int) bool { return p.out.Tables[i].Source == t.Source }) {
				problems = append(problems, fmt.Sprintf("Table %s is in another source than %s, but a join reads only one.",
					p.out.Tables[parts[0]].Table, t.Table))
			}
		}
	}
	for _, i := range need(step.Keys[definition.KeyJoinTable], rootColumns...) {
		for _, name := range added {
			if hasColumn(p.rows[i], name) {
				problems = append(problems, fmt.Sprintf("Table %s has a column %s already.", p.out.Tables[i].Table, name))
			} else if p.rows[i] != nil {
				p.rows[i] = append(slices.Clip(p.rows[i]), mapping.Column{Name: name, Value: "1", Origin: "1"})
			}
		}
	}
	return problems
}

// kindIn is kindOf for the table that a join names.
func (p stepTrial) kindIn(table, column string) string {
	if found := p.tablesNamed(table); len(found) > 0 {
		return p.kindOf(found[0], p.rows[found[0]], column)
	}
	return ""
}

func (p stepTrial) warnOfTypes(step definition.Step, format string, args ...any) {
	p.add(api.SeverityWarning, step.Label, connectors.Finding{
		Code: connectors.CodeStepFails, Message: fmt.Sprintf(format, args...), Fix: "Check the names of the columns.",
	})
}
