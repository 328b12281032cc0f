package mapping

import (
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
)

// Reads describes the use that a condition, template or row mapping makes of a change.
type Reads struct {
	// Columns are the named columns, except the ones that the expression treats as optional.
	Columns []string
	// OldColumns are the columns that it names in before or changed.
	OldColumns []string
	// AllOld means that it uses before or changed as a whole.
	AllOld bool
	// Values means that it reads any of row, key, after and before.
	Values bool
	// Context means that it reads the context of the transaction.
	Context bool
	// ContextMembers are the members of the context that it names.
	ContextMembers []string
}

// NeedsOldValues reports whether the expression reads before or changed.
func (r Reads) NeedsOldValues() bool { return r.AllOld || len(r.OldColumns) > 0 }

// NeedsOld reports whether the expression may read a column's old value.
func (r Reads) NeedsOld(column string) bool { return r.AllOld || slices.Contains(r.OldColumns, column) }

// UnknownOldFix is the advice of a finding about unknown old values in a pipeline.
const UnknownOldFix = "Let the source log whole old rows. If there are earlier steps, make them deterministic. " +
	"millrace pipeline plan names the cause and its fix; if it names none, a step has failed or dropped the old row. " +
	"This warning ends with the table's next update that has old values"

// ReadsOf analyses an expression. The result is zero for an invalid one.
func ReadsOf(text string) Reads {
	f := readFinder{named: map[int64]bool{}}
	if root := parseText(text); root != nil {
		ast.PreOrderVisit(root, ast.NewExprVisitor(f.visit))
	}
	isOptional := func(name string) bool { return slices.Contains(f.optional, name) }
	for _, names := range []*[]string{&f.Columns, &f.OldColumns, &f.ContextMembers} {
		slices.Sort(*names)
		*names = slices.Compact(*names)
	}
	f.Columns = slices.DeleteFunc(f.Columns, isOptional)
	return f.Reads
}

type readFinder struct {
	Reads
	optional []string
	// events are the variables of loops over events.
	events []string
	// named has the IDs of the uses of variables that select a member by its name.
	named map[int64]bool
}

func (f *readFinder) visit(e ast.Expr) {
	call, variable := e.AsCall(), f.variableOf(e)
	switch {
	case call.FunctionName() == "has" && len(call.Args()) == 1:
		f.optional = append(f.optional, call.Args()[0].AsSelect().FieldName())
	case call.IsMemberFunction() && call.Target().AsIdent() == "events" && len(call.Args()) > 1:
		f.events = append(f.events, call.Args()[0].AsIdent())
	case variable == "before" || variable == "changed":
		f.AllOld = f.AllOld || !f.named[e.ID()]
	}
	f.Context = f.Context || variable == contextName
	f.Values = f.Values || slices.Contains([]string{"row", "key", "after", "before"}, variable)
	if operand := namedAccess(e); operand != nil {
		f.named[operand.ID()] = true
		f.addMember(e, f.variableOf(operand))
	}
}

// variableOf returns the name of a variable, or of a member of one of a message's events.
func (f *readFinder) variableOf(e ast.Expr) string {
	if e.Kind() != ast.SelectKind {
		return e.AsIdent()
	}
	of := e.AsSelect().Operand()
	isElement := of.AsCall().FunctionName() == operators.Index && of.AsCall().Args()[0].AsIdent() == "events"
	if isElement || of.Kind() == ast.IdentKind && slices.Contains(f.events, of.AsIdent()) {
		return e.AsSelect().FieldName()
	}
	return ""
}

func (f *readFinder) addMember(access ast.Expr, variable string) {
	name, operator := access.AsSelect().FieldName(), access.AsCall().FunctionName()
	for _, arg := range access.AsCall().Args() {
		if text, ok := constantText(arg); ok {
			name = text
		}
	}
	switch variable {
	case "before", "changed":
		f.Columns, f.OldColumns = append(f.Columns, name), append(f.OldColumns, name)
	case "row", "after":
		f.Columns = append(f.Columns, name)
	case contextName:
		f.ContextMembers = append(f.ContextMembers, name)
		return
	default:
		return
	}
	if variable != "changed" && operator != "" && operator != operators.Index {
		f.optional = append(f.optional, name)
	}
}

// EditsOnlyNewRows reports whether a record mapping may replace the new rows of a message, and leave
// its old values as they are. Only a text, as in value.with("data", …), can name the replaced member.
func EditsOnlyNewRows(text string) bool {
	isOld := func(name string) bool { return name == "old" || name == "before" }
	root, namesNew := parseText(text), false
	if _, usesRows := ChangedColumns(text); root == nil || usesRows {
		return false
	}
	ast.PreOrderVisit(root, ast.NewExprVisitor(func(e ast.Expr) {
		name, _ := constantText(e)
		namesNew = namesNew || name == "data" || name == "after"
	}))
	return namesNew && !slices.ContainsFunc(Mentions(text), isOld)
}
