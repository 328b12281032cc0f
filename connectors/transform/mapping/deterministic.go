package mapping

import (
	"slices"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/decls"
	"cel.dev/cel-go/common/operators"
)

// stableVariables depend only on a row and its table. A variable that is not listed may depend on the
// change: on its time, its origin or the old row.
var stableVariables = []string{"keep", "drop", "row", "key", "table", "topic"}

// IsDeterministic reports whether a valid mapping gives the same result for a row in each change
// and each load. A record mapping must change its rows only through value.rows.
func IsDeterministic(text string) bool {
	m, err := Compile(text, 1)
	if err != nil {
		return false
	}
	environment := rowLanguage
	if !m.OnRows() {
		if _, known := ChangedColumns(text); !known {
			return false
		}
		environment = language
	}
	env, _ := environment() // Compile has used it
	return !ReadsContext(text) && isStable(parseText(text), env, contextName)
}

// isStable reports whether an expression depends only on a row and its table. local has the names
// of variables that a macro declares anew.
func isStable(root ast.Expr, env *cel.Env, local ...string) bool {
	harmless, deterministic := harmlessValues(root), true
	ast.PreOrderVisit(root, ast.NewExprVisitor(func(e ast.Expr) {
		if op := comparedWithDelete(e); op != nil {
			harmless[op.ID()] = true
		}
		if slices.Contains(local, e.AsIdent()) {
			return
		}
		if name := e.AsIdent(); name != "" && !harmless[e.ID()] && !slices.Contains(stableVariables, name) {
			declared := func(v *decls.VariableDecl) bool { return v.Name() == name && v.Type().TypeName() != "type" }
			deterministic = deterministic && !slices.ContainsFunc(env.Variables(), declared)
		}
	}))
	return deterministic
}

// comparedWithDelete returns the variable in op == "delete" or op != "delete", or nil. Such a test
// has the same result for all changes that leave a row.
func comparedWithDelete(e ast.Expr) ast.Expr {
	call := e.AsCall()
	if name := call.FunctionName(); name != operators.Equals && name != operators.NotEquals {
		return nil
	}
	for i, operand := range call.Args() {
		if text, _ := constantText(call.Args()[1-i]); text == "delete" && operand.AsIdent() == "op" {
			return operand
		}
	}
	return nil
}

// harmlessValues returns the IDs of the uses of value that read only a message's rows and table.
func harmlessValues(root ast.Expr) map[int64]bool {
	ids := map[int64]bool{}
	note := func(e ast.Expr) bool {
		ids[e.ID()] = e.AsIdent() == "value"
		return true
	}
	ast.PreOrderVisit(root, ast.NewExprVisitor(func(e ast.Expr) {
		switch c, field := e.AsCall(), e.AsSelect().FieldName(); {
		case field == "table" || field == "database":
			note(e.AsSelect().Operand())
		case c.FunctionName() == "rows" && c.IsMemberFunction():
			note(c.Target())
		case c.FunctionName() == operators.Equals || c.FunctionName() == operators.NotEquals:
			note(c.Args()[0]) // a test for a tombstone
		}
	}))
	allBranches(root, func(result ast.Expr) bool {
		for _, entry := range result.AsMap().Entries() {
			allBranches(entry.AsMapEntry().Value(), note)
		}
		return true
	})
	return ids
}
