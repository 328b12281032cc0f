package mapping

import (
	"slices"

	"cel.dev/cel-go/common"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/parser"
)

// ChangedColumns returns the columns that a mapping may change or remove through row or value.rows. known is false if
// the mapping may also drop or route records, or change other columns.
func ChangedColumns(text string) (columns []string, known bool) {
	e := parseText(text)
	if e == nil {
		return nil, false
	}
	var found columnFinder
	known = allBranches(e, found.record)
	return found.columns, known
}

// Mentions returns a mapping's constant texts and selected members. Each may be the name of a table or column.
func Mentions(text string) (names []string) {
	if e := parseText(text); e != nil {
		ast.PreOrderVisit(e, ast.NewExprVisitor(func(e ast.Expr) {
			if name, ok := constantText(e); ok {
				names = append(names, name)
			} else if e.Kind() == ast.SelectKind {
				names = append(names, e.AsSelect().FieldName())
			}
		}))
	}
	return names
}

// parseText returns nil for an invalid mapping.
func parseText(text string) ast.Expr {
	p, err := parser.NewParser(parser.EnableOptionalSyntax(true)) // without macros, rows stays a call
	if err != nil {
		return nil
	}
	tree, problems := p.Parse(common.NewTextSource(text))
	if len(problems.GetErrors()) > 0 {
		return nil
	}
	return tree.Expr()
}

// columnFinder collects names. Its methods report whether they understand an expression.
type columnFinder struct{ columns []string }

// allBranches applies a test to each result of nested conditionals.
func allBranches(e ast.Expr, test func(ast.Expr) bool) bool {
	if c := e.AsCall(); c.FunctionName() == operators.Conditional {
		first := allBranches(c.Args()[1], test)
		return allBranches(c.Args()[2], test) && first
	}
	return test(e)
}

func constantText(e ast.Expr) (string, bool) {
	if e.Kind() != ast.LiteralKind {
		return "", false
	}
	text, ok := e.AsLiteral().Value().(string)
	return text, ok
}

func (f *columnFinder) record(e ast.Expr) bool {
	known := e.Kind() == ast.MapKind || e.AsIdent() == "keep" || f.row(e, "row")
	for _, entry := range e.AsMap().Entries() {
		switch name, _ := constantText(entry.AsMapEntry().Key()); name {
		case "value":
			known = allBranches(entry.AsMapEntry().Value(), f.value) && known
		case "key", "headers", "timestamp_ms":
		default:
			known = false
		}
	}
	return known
}

func (f *columnFinder) value(e ast.Expr) bool {
	c := e.AsCall()
	if c.FunctionName() != "rows" || !c.IsMemberFunction() || len(c.Args()) != 2 {
		return e.AsIdent() == "value"
	}
	return f.row(c.Args()[1], c.Args()[0].AsIdent()) && f.value(c.Target())
}

func (f *columnFinder) row(e ast.Expr, variable string) bool {
	return allBranches(e, func(e ast.Expr) bool {
		c := e.AsCall()
		if !slices.Contains([]string{"change", "with", "without"}, c.FunctionName()) || len(c.Args()) == 0 {
			return e.AsIdent() == variable
		}
		return c.IsMemberFunction() && f.names(c.Args()[0]) && f.row(c.Target(), variable)
	})
}

// names collects a text, the elements of a list, or the keys of a map.
func (f *columnFinder) names(e ast.Expr) bool {
	if name, ok := constantText(e); ok {
		f.columns = append(f.columns, name)
		return true
	}
	known := e.Kind() == ast.ListKind || e.Kind() == ast.MapKind
	for _, element := range e.AsList().Elements() {
		known = f.names(element) && known
	}
	for _, entry := range e.AsMap().Entries() {
		known = f.names(entry.AsMapEntry().Key()) && known
	}
	return known
}
