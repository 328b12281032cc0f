package mapping

import (
	"slices"

	"cel.dev/cel-go/common/ast"
)

// MaskedColumns returns the columns that a row mapping changes or removes by name, without a test with has(…).
func (m *Mapping) MaskedColumns() []string {
	if m.masked == nil {
		return nil
	}
	return *m.masked
}

// EditedColumns returns the columns that a row mapping may set, change or remove by name. buildsRow
// is true if it can return a new row, which may lack any column.
func EditedColumns(text string) (names []string, buildsRow bool) {
	e := parseText(text)
	if e == nil {
		return nil, true
	}
	var finder columnFinder
	onlyEdits := allBranches(e, func(result ast.Expr) bool {
		for isRowEdit(result.AsCall()) && finder.names(result.AsCall().Args()[0]) {
			result = result.AsCall().Target()
		}
		return slices.Contains([]string{"row", "keep", "drop"}, result.AsIdent()) || result.Kind() == ast.LiteralKind
	})
	return finder.columns, !onlyEdits
}

func maskedColumns(root ast.Expr) []string {
	var masked, tested []string
	ast.PreOrderVisit(root, ast.NewExprVisitor(func(e ast.Expr) {
		if e.Kind() == ast.SelectKind && e.AsSelect().IsTestOnly() {
			tested = append(tested, e.AsSelect().FieldName())
		}
		if e.Kind() != ast.CallKind || !masksRow(e) {
			return
		}
		names := e.AsCall().Args()[:1]
		if names[0].Kind() == ast.ListKind {
			names = names[0].AsList().Elements()
		}
		for _, name := range names {
			if name.Kind() != ast.LiteralKind {
				continue
			}
			if text, ok := name.AsLiteral().Value().(string); ok {
				masked = append(masked, text)
			}
		}
	}))
	return slices.DeleteFunc(masked, func(name string) bool { return slices.Contains(tested, name) })
}

// masksRow reports whether e is the variable row, followed only by calls of change and without.
func masksRow(e ast.Expr) bool {
	if e.Kind() != ast.CallKind {
		return e.Kind() == ast.IdentKind && e.AsIdent() == "row"
	}
	name := e.AsCall().FunctionName()
	return (name == "change" || name == "without") && masksRow(e.AsCall().Target())
}
