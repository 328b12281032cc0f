package mapping

import (
	"slices"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
)

// VolatileColumns returns the columns of a row mapping's result that depend on more than the row,
// such as on commit_time. Their earlier values cannot be computed again. known is false if any
// column may do so.
func VolatileColumns(text string) (columns []string, known bool) {
	m, err := Compile(text, 1)
	if err != nil || !m.OnRows() {
		return nil, false
	}
	env, _ := rowLanguage() // Compile has used it
	f := volatileFinder{env: env}
	known = m.IsFilter() || f.result(parseText(text))
	return f.found.columns, known
}

// volatileFinder collects names. Its methods report whether they understand an expression.
type volatileFinder struct {
	env   *cel.Env
	found columnFinder
}

func (f *volatileFinder) result(e ast.Expr) bool {
	call, args := e.AsCall(), e.AsCall().Args()
	switch {
	case isStable(e, f.env):
		return true
	case call.FunctionName() == operators.Conditional:
		if isStable(args[0], f.env) || args[1].AsIdent() == "drop" || args[2].AsIdent() == "drop" {
			return f.result(args[1]) && f.result(args[2])
		}
		return f.found.row(e, "row")
	case isRowEdit(call):
		return f.result(call.Target()) && f.edit(args)
	case call.FunctionName() == "rename" && f.result(call.Target()):
		from, isConstant := constantText(args[0])
		if slices.Contains(f.found.columns, from) {
			return f.found.names(args[1])
		}
		return isConstant && isStable(args[1], f.env)
	}
	return f.entries(e)
}

// edit looks at the arguments of change, with or without.
func (f *volatileFinder) edit(args []ast.Expr) bool {
	switch {
	case !slices.ContainsFunc(args, func(e ast.Expr) bool { return !isStable(e, f.env) }):
		return true
	case len(args) == 1:
		return f.entries(args[0])
	}
	return f.found.names(args[0])
}

func (f *volatileFinder) entries(e ast.Expr) bool {
	for _, entry := range e.AsMap().Entries() {
		if !f.edit([]ast.Expr{entry.AsMapEntry().Key(), entry.AsMapEntry().Value()}) {
			return false
		}
	}
	return e.Kind() == ast.MapKind
}
