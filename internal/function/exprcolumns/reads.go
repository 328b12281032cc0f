package exprcolumns

import (
	"maps"
	"slices"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
)

var (
	// rowVariables have columns as their members. changed has their names as elements.
	rowVariables = []string{"row", "after", "key", "before", "changed"}
	// stableVariables are the same in all changes of a row. The members of value are judged singly.
	stableVariables = []string{"row", "key", "table", "topic", "value", "keep", "drop"}
	// changeVariables exist only in expressions on rows, and not in record mappings.
	changeVariables = []string{
		"row", "after", "before", "changed", "op", "origin", "snapshot", "transaction", "commit_time", "context",
		"table", "schema", "events",
	}
	allVariables = slices.Concat(stableVariables, changeVariables,
		[]string{"value_text", "headers", "partition", "offset", "timestamp"})
	// binders are the macros whose first argument declares a variable for their last arguments.
	binders = []string{"bind", "rows", "map", "filter", "all", "exists", "exists_one", "optMap", "optFlatMap"}
)

// IsComparison reports whether a function is one of ==, !=, <, <=, >, >= and in.
func IsComparison(function string) bool {
	return slices.Contains([]string{
		operators.Equals, operators.NotEquals, operators.Less, operators.LessEquals, operators.Greater,
		operators.GreaterEquals, operators.In,
	}, function)
}

// event stands for one element of a template's events. Its members are variables.
const event = "@event"

// scope gives the variable for which each local name stands, or "" for a plain value.
type scope map[string]string

// reads is the walk over all nodes. Its maps have the nodes' IDs as keys.
type reads struct {
	usage *Usage
	// variables and columns map a node's ID to its variable or column name.
	variables, columns map[int64]string
	// wholeUses has the nodes that may expose all columns. The walk over results removes the rows
	// that only pass through.
	wholeUses map[int64]string
	// volatile has the nodes that depend on more than the row and its table.
	volatile map[int64]bool
	// onRows is false for a record mapping.
	onRows bool
	// tested are the columns in has(…).
	tested []string
	// editCalls are the calls of editFunctions, the inner ones first.
	editCalls []ast.Expr
}

func findReads(root ast.Expr, u *Usage) *reads {
	r := &reads{
		usage: u, variables: map[int64]string{}, columns: map[int64]string{}, wholeUses: map[int64]string{},
		volatile: map[int64]bool{},
	}
	u.Compared = map[string][]any{}
	r.visit(root, scope{})
	u.Stable = !r.volatile[root.ID()]
	return r
}

// visit handles a node after its operands.
func (r *reads) visit(e ast.Expr, locals scope) {
	operands := r.visitOperands(e, locals)
	if text, ok := ConstantText(e); ok {
		r.usage.Mentions = append(r.usage.Mentions, text)
	}
	if variable, isLocal := locals[e.AsIdent()]; isLocal {
		r.addVariable(e, variable)
	} else {
		variable = strings.TrimPrefix(e.AsIdent(), ".")
		r.addVariable(e, variable)
		r.onRows = r.onRows || slices.Contains(changeVariables, variable)
	}
	if of, name := NamedMember(e); of != nil {
		r.addMember(e, of, name)
	}
	r.addCall(e)
	if slices.ContainsFunc(operands, r.isVolatile) {
		r.volatile[e.ID()] = true
	}
}

func (r *reads) isVolatile(e ast.Expr) bool { return r.volatile[e.ID()] }

// visitOperands visits the children of a node, each in its scope, and returns them.
func (r *reads) visitOperands(e ast.Expr, locals scope) []ast.Expr {
	call, operands := e.AsCall(), []ast.Expr(nil)
	isBinder := call.IsMemberFunction() && slices.Contains(binders, call.FunctionName()) && len(call.Args()) > 1
	for i, operand := range ast.NavigateExpr(&ast.AST{}, e).Children() { // a call's target comes first
		if isBinder && i == 1 {
			continue // it declares the local name
		}
		// The second argument of bind is the local's value, and so is outside its scope.
		if isBinder && i > 1 && (call.FunctionName() != "bind" || i > 2) {
			locals = maps.Clone(locals)
			locals[call.Args()[0].AsIdent()] = r.boundBy(call)
			delete(locals, "") // the argument is no name
		}
		r.visit(operand, locals)
		operands = append(operands, operand)
	}
	return operands
}

// boundBy returns the variable for which the local name of a binder stands.
func (r *reads) boundBy(call ast.CallExpr) string {
	switch {
	case call.FunctionName() == "rows":
		return "row"
	case r.variables[call.Target().ID()] == "events":
		return event
	}
	return ""
}

func (r *reads) addVariable(e ast.Expr, name string) {
	r.variables[e.ID()] = name
	if slices.Contains(allVariables, name) {
		r.usage.Variables = append(r.usage.Variables, name)
		r.volatile[e.ID()] = !slices.Contains(stableVariables, name)
	}
	if slices.Contains(rowVariables, name) || slices.Contains([]string{"value", "value_text", event}, name) {
		r.wholeUses[e.ID()] = name
	}
}

// NamedMember returns the parts of x.name, x.?name, x["name"] and "name" in x, or nil.
func NamedMember(e ast.Expr) (of ast.Expr, name string) {
	if e.Kind() == ast.SelectKind {
		return e.AsSelect().Operand(), e.AsSelect().FieldName()
	}
	args, at := e.AsCall().Args(), 1
	switch e.AsCall().FunctionName() {
	case operators.Index, operators.OptIndex, operators.OptSelect:
	case operators.In:
		at = 0
	default:
		return nil, ""
	}
	if name, ok := ConstantText(args[at]); ok {
		return args[1-at], name
	}
	return nil, ""
}

func (r *reads) addMember(e, of ast.Expr, name string) {
	u, operator := r.usage, e.AsCall().FunctionName()
	u.Mentions = append(u.Mentions, name)
	switch variable := r.variables[of.ID()]; {
	case variable == event:
		delete(r.wholeUses, of.ID())
		r.addVariable(e, name)
	case variable == "context":
		u.ContextMembers = append(u.ContextMembers, name)
	case variable == "value" && (name == "table" || name == "database"):
		delete(r.wholeUses, of.ID())
	case slices.Contains(rowVariables, variable):
		delete(r.wholeUses, of.ID())
		u.Read = append(u.Read, name)
		if operator != operators.In {
			r.columns[e.ID()] = name
		}
		if variable == "before" || variable == "changed" {
			u.Old = append(u.Old, name)
		}
		if variable != "changed" && operator != "" && operator != operators.Index {
			u.Optional = append(u.Optional, name)
		}
	}
}

func (r *reads) addCall(e ast.Expr) {
	call := e.AsCall()
	switch name, args := call.FunctionName(), call.Args(); {
	case isEdit(call):
		r.editCalls = append(r.editCalls, e)
	case isRowsCall(call):
		r.passMessage(call.Target())
	case name == "has" && len(args) == 1:
		if column, ok := r.columns[args[0].ID()]; ok {
			r.tested = append(r.tested, column)
			r.usage.Optional = append(r.usage.Optional, column)
		}
	case name == operators.Index && r.variables[args[0].ID()] == "events":
		r.addVariable(e, event)
	case IsComparison(name):
		r.addComparison(name, args[0], args[1])
		if name != operators.In {
			r.addComparison(name, args[1], args[0])
		}
	}
}

func (r *reads) addComparison(operator string, operand, other ast.Expr) {
	if column, ok := r.columns[operand.ID()]; ok {
		for _, item := range append([]ast.Expr{other}, other.AsList().Elements()...) {
			if item.Kind() == ast.LiteralKind {
				r.usage.Compared[column] = append(r.usage.Compared[column], item.AsLiteral().Value())
			}
		}
	}
	if operator != operators.Equals && operator != operators.NotEquals {
		return
	}
	// This test has the same result for all changes that leave a row.
	if text, _ := ConstantText(other); text == "delete" && r.variables[operand.ID()] == "op" {
		r.volatile[operand.ID()] = false
	}
	if other.AsLiteral() == types.NullValue { // a test for a tombstone
		r.passMessage(operand)
	}
}

// passMessage notes that a node reads no member of a record's value, if it is that variable.
func (r *reads) passMessage(e ast.Expr) (isValue bool) {
	isValue = r.variables[e.ID()] == "value"
	if isValue {
		delete(r.wholeUses, e.ID())
	}
	return isValue
}
