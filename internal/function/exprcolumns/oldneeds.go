package exprcolumns

import (
	"cmp"
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
)

// Gap describes the changes from a table's log that lack old values.
type Gap struct {
	// Op is update or delete. The row of a delete consists of old values.
	Op, Schema, Table string
	// IsUnknown reports whether a column lacks its old value.
	IsUnknown func(column string) bool
	// KnowsChanged means that changed is exact all the same.
	KnowsChanged bool
}

// NeededOld returns the column or variable whose unknown value may decide the result of an
// expression in such a change. It returns "" if the result never depends on one, as behind a test
// of op, table or has(before.NAME).
func NeededOld(text string, gap Gap) string {
	root := Parse(text)
	if root == nil {
		return ""
	}
	return gapWalk{Gap: gap, reads: findReads(root, &Usage{})}.eval(root).need
}

// gapWalk evaluates an expression as far as a Gap tells its variables.
type gapWalk struct {
	Gap
	reads *reads
}

// partialResult is what a gapWalk knows of a node.
type partialResult struct {
	// constant is a bool or a string, or nil if the value varies.
	constant any
	need     string
}

// lacks reports whether a variable has unknown parts.
func (w gapWalk) lacks(variable string) bool {
	if w.Op == "delete" {
		return variable == "row" || variable == "before"
	}
	return variable == "before" || variable == "changed" && !w.KnowsChanged
}

func (w gapWalk) eval(e ast.Expr) partialResult {
	switch e.Kind() {
	case ast.LiteralKind:
		switch value := e.AsLiteral().Value().(type) {
		case bool, string:
			return partialResult{constant: value}
		}
	case ast.IdentKind:
		return w.evalVariable(w.reads.variables[e.ID()])
	default:
	}
	if result, ok := w.evalColumn(e); ok {
		return result
	}
	if result, ok := w.evalCall(e.AsCall()); ok {
		return result
	}
	var result partialResult
	for _, operand := range ast.NavigateExpr(&ast.AST{}, e).Children() {
		result.need = cmp.Or(result.need, w.eval(operand).need)
	}
	return result
}

func (w gapWalk) evalVariable(name string) partialResult {
	if w.lacks(name) {
		return partialResult{need: name}
	}
	known := map[string]any{"op": w.Op, "schema": w.Schema, "table": w.Table, "origin": "log", "snapshot": false}
	return partialResult{constant: known[name]}
}

// evalColumn handles the reads and tests of a named column.
func (w gapWalk) evalColumn(e ast.Expr) (_ partialResult, ok bool) {
	isHas := e.AsCall().FunctionName() == "has" && len(e.AsCall().Args()) == 1
	if isHas {
		e = e.AsCall().Args()[0]
	}
	of, column := NamedMember(e)
	if of == nil || !slices.Contains(rowVariables, w.reads.variables[of.ID()]) {
		return partialResult{}, false
	}
	switch variable, operator := w.reads.variables[of.ID()], e.AsCall().FunctionName(); {
	case variable == "changed" && w.Op == "delete":
		return partialResult{constant: false}, true
	case !w.lacks(variable) || !w.IsUnknown(column), operator == operators.OptSelect, operator == operators.OptIndex:
		return partialResult{}, true
	case isHas || operator == operators.In && variable != "changed":
		return partialResult{constant: false}, true
	}
	return partialResult{need: column}, true
}

// evalCall handles the operators whose result a constant operand can decide.
func (w gapWalk) evalCall(call ast.CallExpr) (_ partialResult, ok bool) {
	switch name, args := call.FunctionName(), call.Args(); name {
	case operators.LogicalAnd, operators.LogicalOr:
		a, b, decisive := w.eval(args[0]), w.eval(args[1]), name == operators.LogicalOr
		switch {
		case a.constant == decisive || b.constant == decisive:
			return partialResult{constant: decisive}, true
		case a.constant != nil:
			return b, true
		}
		return partialResult{need: cmp.Or(a.need, b.need)}, true
	case operators.LogicalNot:
		a := w.eval(args[0])
		if value, isConstant := a.constant.(bool); isConstant {
			a.constant = !value
		}
		return a, true
	case operators.Conditional:
		switch w.eval(args[0]).constant {
		case true:
			return w.eval(args[1]), true
		case false:
			return w.eval(args[2]), true
		}
	case operators.Equals, operators.NotEquals:
		if a, b := w.eval(args[0]), w.eval(args[1]); a.constant != nil && b.constant != nil {
			return partialResult{constant: (a.constant == b.constant) == (name == operators.Equals)}, true
		}
	case operators.In:
		var items []any
		for _, item := range args[1].AsList().Elements() {
			items = append(items, w.eval(item).constant)
		}
		if a := w.eval(args[0]); a.constant != nil && len(items) > 0 && !slices.Contains(items, nil) {
			return partialResult{constant: slices.Contains(items, a.constant)}, true
		}
	case "exists":
		if call.IsMemberFunction() && w.reads.variables[call.Target().ID()] == "changed" && w.Op == "delete" {
			return partialResult{constant: false}, true
		}
	}
	return partialResult{}, false
}
