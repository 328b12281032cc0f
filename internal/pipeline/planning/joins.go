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
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/value"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// addSums adds the tables that sums create.
func (p *planRun) addSums() {
	p.owners = map[int]string{}
	for _, step := range definition.EveryStep(p.Spec) {
		for _, i := range p.tablesNamed(step.Keys[definition.KeySumTable]) {
			input, source := p.surveyed[i].Table, p.out.Tables[i].Source
			t := &record.Table{Database: input.Database, Catalog: input.Catalog, Name: step.SumTable(), Key: []int{0}}
			t.Dialect, t.Zone = input.Dialect, input.Zone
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
				at := slices.IndexFunc(input.Columns, func(c record.Column) bool { return c.Name == name })
				if at < 0 { // an earlier step computes it
					add("sum_"+name, "numeric")
				} else {
					add("sum_"+name, change.SumDeclaration(&input.Columns[at]))
				}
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
		need(table, definition.SplitList(step.Keys["aggregate.by"]+","+step.Keys["aggregate.sum"])...)
		p.checkSum(step)
		return problems
	}
	var rootColumns []string
	var added []mapping.Column
	rootTypes := p.typesIn(step.Keys[definition.KeyJoinTable])
	for _, key := range slices.Sorted(maps.Keys(step.Keys)) {
		prefix, isPart := strings.CutSuffix(key, ".on")
		if !isPart || !strings.HasPrefix(key, "join.") {
			continue
		}
		name, columns := strings.TrimPrefix(prefix, "join."), definition.SplitList(step.Keys[prefix+".columns"])
		partTypes := p.typesIn(step.Keys[prefix+".table"])
		if as := step.Keys[prefix+".as"]; as == "object" || as == "list" {
			added = append(added, mapping.ExampleColumn(name, value.Plain(value.JSON)))
		} else {
			for _, column := range columns {
				added = append(added, mapping.ExampleColumn(name+"_"+column, partTypes.TypeOf(column, 0)))
			}
		}
		for _, pair := range definition.SplitList(step.Keys[key]) {
			root, own, _ := strings.Cut(pair, "=")
			root, own = strings.TrimSpace(root), strings.TrimSpace(own)
			rootColumns, columns = append(rootColumns, root), append(columns, own)
			p.checkMatching(step, rootTypes, root, partTypes, own)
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
		for _, c := range added {
			if hasColumn(p.rows[i], c.Name) {
				problems = append(problems, fmt.Sprintf("Table %s has a column %s already.", p.out.Tables[i].Table, c.Name))
			} else if p.rows[i] != nil {
				c.Origin = c.Name
				p.rows[i] = append(slices.Clip(p.rows[i]), c)
			}
		}
	}
	return problems
}

// typesIn returns the types of the table that a join or sum names, or nil.
func (p stepTrial) typesIn(table string) *value.Table {
	switch found := p.tablesNamed(table); {
	case len(found) == 0:
	case p.losesRules(found[0]):
		return p.typesOf(found[0], p.rows[found[0]]).WithUnknownRules()
	case p.hasFixedTypes(found[0]):
		return p.typesOf(found[0], p.rows[found[0]])
	}
	return nil
}

// checkMatching reports the pairs of columns that a step cannot compare as the source does.
func (p stepTrial) checkMatching(step definition.Step, a *value.Table, root string, b *value.Table, own string) {
	_, err := change.NewMatching(a, []string{root}, b, []string{own})
	x, y := a.TypeOf(root, 0), b.TypeOf(own, 0)
	if x == nil || y == nil {
		return
	}
	message := fmt.Sprintf("The step %v.", err)
	if _, mismatch := value.Common(x, y); err == nil && mismatch != nil {
		message = fmt.Sprintf("The step joins %s, which is %v, with %s, which is %v.", root, x.Kind, own, y.Kind)
	} else if err == nil {
		return
	}
	severity := api.SeverityWarning
	if a.Dialect != "" && p.isNewStep(step) {
		severity = api.SeverityError
	}
	p.add(severity, step.Label, connectors.Finding{
		Code: connectors.CodeStepFails, Message: message,
		Fix: "Check the names of the columns, or convert one in an earlier step, as with int(…) or string(…). " +
			"A new column of string(bytes(…)) compares by its bytes.",
	})
}

// checkSum checks the types of a sum's columns.
func (p stepTrial) checkSum(step definition.Step) {
	types := p.typesIn(step.Keys[definition.KeySumTable])
	for _, name := range definition.SplitList(step.Keys["aggregate.by"]) {
		p.checkMatching(step, types, name, types, name)
	}
	for _, name := range definition.SplitList(step.Keys["aggregate.sum"]) {
		if t := types.TypeOf(name, 0); t != nil && !t.Kind.IsNumber() {
			p.add(api.SeverityWarning, step.Label, connectors.Finding{
				Code: connectors.CodeStepFails, Fix: "Check the names of the columns.",
				Message: fmt.Sprintf("The step adds up %s, which is %v. It fails at a value that is no number.", name, t.Kind),
			})
		}
	}
}
