package mapping

import (
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
)

var comparisons = []string{
	operators.Equals, operators.NotEquals, operators.Less, operators.LessEquals, operators.Greater,
	operators.GreaterEquals, operators.In,
}

// Operands returns the columns whose values an expression reads by name. Each has the constants with
// which the expression compares it, as Go values.
func Operands(text string) map[string][]any {
	operands, root := map[string][]any{}, parseText(text)
	if root == nil {
		return nil
	}
	ast.PreOrderVisit(root, ast.NewExprVisitor(func(e ast.Expr) {
		if name := accessedColumn(e); name != "" && operands[name] == nil {
			operands[name] = []any{}
		}
		if call := e.AsCall(); slices.Contains(comparisons, call.FunctionName()) {
			for i, side := range call.Args() {
				isContainer := i == 1 && call.FunctionName() == operators.In
				if name := accessedColumn(side); name != "" && !isContainer {
					operands[name] = append(operands[name], literalsOf(call.Args()[1-i])...)
				}
			}
		}
	}))
	return operands
}

// accessedColumn returns the x of row.x and row["x"], or "".
func accessedColumn(e ast.Expr) string {
	operand := namedAccess(e)
	switch {
	case operand == nil || !slices.Contains([]string{"row", "after", "before", "key"}, operand.AsIdent()):
		return ""
	case e.Kind() == ast.SelectKind:
		return e.AsSelect().FieldName()
	}
	name, _ := constantText(e.AsCall().Args()[1])
	return name
}

// literalsOf returns the value of a literal, or the literals in a list.
func literalsOf(e ast.Expr) (values []any) {
	for _, item := range append([]ast.Expr{e}, e.AsList().Elements()...) {
		if item.Kind() == ast.LiteralKind {
			values = append(values, item.AsLiteral().Value())
		}
	}
	return values
}
