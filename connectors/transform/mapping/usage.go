package mapping

import (
	"slices"

	"cel.dev/cel-go/common/ast"

	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// UnknownOldFix is the advice of a finding about unknown old values in a pipeline.
const UnknownOldFix = "Let the source log whole old rows. If there are earlier steps, make them deterministic. " +
	"millrace pipeline plan names the cause and its fix; if it names none, a step has failed or dropped the old row. " +
	"This warning ends with the table's next update that has old values"

// Usage describes the use that the mapping makes of columns. The caller must not change its lists.
func (m *Mapping) Usage() exprcolumns.Usage { return *m.usage }

// ChoosesTopic reports whether a text is a mapping of whole messages that writes the field topic.
func ChoosesTopic(text string) (chooses bool) {
	if m, err := Compile(text, whenCostMax); err != nil || m.OnRows() {
		return false
	}
	ast.PreOrderVisit(exprcolumns.Parse(text), ast.NewExprVisitor(func(e ast.Expr) {
		for _, entry := range e.AsMap().Entries() {
			key, _ := exprcolumns.ConstantText(entry.AsMapEntry().Key())
			chooses = chooses || key == "topic"
		}
	}))
	return chooses
}

// Usage describes the use that the template makes of columns.
func (t *Template) Usage() exprcolumns.Usage { return exprcolumns.Analyze(t.expression) }

// DecisiveOld returns the columns whose old values an {{if}} of the template reads without a test.
func (t *Template) DecisiveOld() (columns []string) {
	usage := t.Usage()
	for _, condition := range t.conditions {
		columns = append(columns, exprcolumns.Analyze(condition).Old...)
	}
	return slices.DeleteFunc(columns, func(name string) bool { return slices.Contains(usage.Optional, name) })
}

// IsDeterministic reports whether a valid mapping gives the same result for a row in each change
// and each load. A record mapping must change its rows only through value.rows.
func IsDeterministic(text string) bool {
	m, err := Compile(text, 1)
	if err != nil {
		return false
	}
	_, usesRows := m.usage.Changed()
	return m.usage.Stable && (m.OnRows() || usesRows)
}

// EditsOnlyNewRows reports whether a record mapping may replace the new rows of a message, and
// leave its old values. Only a text, as in value.with("data", …), can name the replaced member.
func EditsOnlyNewRows(text string) bool {
	usage := exprcolumns.Analyze(text)
	if _, usesRows := usage.Changed(); usage.Invalid || usesRows {
		return false
	}
	namesNew := false
	ast.PreOrderVisit(exprcolumns.Parse(text), ast.NewExprVisitor(func(e ast.Expr) {
		name, _ := exprcolumns.ConstantText(e)
		namesNew = namesNew || name == "data" || name == "after"
	}))
	return namesNew && !slices.Contains(usage.Mentions, "old") && !slices.Contains(usage.Mentions, "before")
}
