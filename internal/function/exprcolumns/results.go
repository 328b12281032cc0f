package exprcolumns

import (
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
)

// editFunctions has the number of arguments of each function that edits a row.
var editFunctions = map[string]int{"change": 2, "without": 1, "with": 1, "rename": 2}

// predicates are the functions besides comparisons that return only true or false.
var predicates = []string{
	operators.LogicalAnd, operators.LogicalOr, operators.LogicalNot,
	"has", "hasValue", "contains", "startsWith", "endsWith", "matches", "all", "exists", "exists_one",
}

func isEdit(call ast.CallExpr) bool {
	count, ok := editFunctions[call.FunctionName()]
	return ok && call.IsMemberFunction() && len(call.Args()) == count
}

func isRowsCall(call ast.CallExpr) bool {
	return call.FunctionName() == "rows" && call.IsMemberFunction() && len(call.Args()) == 2
}

// results is the walk over the nodes whose value the expression may return.
type results struct {
	usage *Usage
	reads *reads
	// followed has the IDs of the edits that the walk has reached.
	followed map[int64]bool
	// returnsColumn is true if a result is the value of a column.
	returnsColumn bool
}

// history says how a row came from the input.
type history struct {
	// isInput is false for a row that the expression has built.
	isInput bool
	// added are the columns that edits have set. addsUnnamed means that they may have set any.
	added       []string
	addsUnnamed bool
}

func followResults(root ast.Expr, r *reads, u *Usage) {
	w := &results{usage: u, reads: r, followed: map[int64]bool{}}
	w.branches(root, false, w.result)
	u.BuildsOnlyFromColumn = w.returnsColumn && !u.BuildsRow
	u.BuildsRow = u.BuildsRow || w.returnsColumn

	// An edit of the row can also be an operand, as in {"rest": row.without("a")}. Only its names
	// count, so its walk gets copies of all else.
	nested, nestedReads := Usage{}, *r
	nestedReads.wholeUses = nil
	w.usage, w.reads = &nested, &nestedReads
	for _, call := range slices.Backward(r.editCalls) {
		if !w.followed[call.ID()] {
			w.row(call, false)
		}
	}
	u.Edits, u.Set = append(u.Edits, nested.Edits...), append(u.Set, nested.Set...)
	u.Overwritten = append(u.Overwritten, nested.Overwritten...)
	u.Unguarded, u.Masked = append(u.Unguarded, nested.Unguarded...), append(u.Masked, nested.Masked...)
}

// branches follows each result of nested conditionals. volatile means that the choice of that
// result depends on more than the row. A choice between drop and one result does not count.
func (w *results) branches(e ast.Expr, volatile bool, follow func(e ast.Expr, volatile bool)) {
	if e.AsCall().FunctionName() != operators.Conditional {
		follow(e, volatile)
		return
	}
	w.usage.Branches = true
	args := e.AsCall().Args()
	if w.reads.isVolatile(args[0]) && args[1].AsIdent() != "drop" && args[2].AsIdent() != "drop" {
		volatile = true
	}
	w.branches(args[1], volatile, follow)
	w.branches(args[2], volatile, follow)
}

// result follows one result of the whole expression.
func (w *results) result(e ast.Expr, volatile bool) {
	_, isColumn := w.reads.columns[e.ID()]
	function := e.AsCall().FunctionName()
	isVerdict := e.Kind() == ast.LiteralKind || IsComparison(function) || slices.Contains(predicates, function)
	switch variable := w.reads.variables[e.ID()]; {
	case variable == "keep" || e.AsLiteral() == types.True:
	case variable == "drop" || isVerdict:
		w.usage.Drops = true
	case isColumn:
		w.returnsColumn, w.usage.Drops = true, true
		w.usage.AllVolatile = w.usage.AllVolatile || volatile || w.reads.isVolatile(e)
	case e.Kind() == ast.MapKind && !w.reads.onRows:
		w.record(e, volatile)
	default:
		w.row(e, volatile)
	}
}

// record follows the fields of a record mapping's result.
func (w *results) record(e ast.Expr, volatile bool) {
	for _, entry := range e.AsMap().Entries() {
		switch field, _ := ConstantText(entry.AsMapEntry().Key()); field {
		case "value":
			w.branches(entry.AsMapEntry().Value(), volatile, w.message)
		case "key", "headers", "timestamp_ms":
		case "topic":
			w.usage.Routes = true
		default:
			w.usage.BuildsRow = true
		}
	}
}

// message follows a chain such as value.rows(r, …).rows(r, …).
func (w *results) message(e ast.Expr, volatile bool) {
	if call := e.AsCall(); isRowsCall(call) {
		w.message(call.Target(), volatile)
		w.row(call.Args()[1], volatile)
	} else if !w.reads.passMessage(e) {
		w.usage.BuildsRow = true
		w.usage.AllVolatile = w.usage.AllVolatile || volatile || w.reads.isVolatile(e)
	}
}

// row follows a chain such as row.change(…).without(…).
func (w *results) row(e ast.Expr, volatile bool) (h history) {
	w.branches(e, volatile, func(e ast.Expr, volatile bool) {
		switch call := e.AsCall(); {
		case isEdit(call):
			w.followed[e.ID()] = true
			edited := w.edit(call, w.row(call.Target(), volatile), volatile)
			h.isInput, h.addsUnnamed = h.isInput || edited.isInput, h.addsUnnamed || edited.addsUnnamed
			h.added = append(h.added, edited.added...)
		case w.reads.variables[e.ID()] == "row":
			h.isInput = true
			delete(w.reads.wholeUses, e.ID())
		default:
			w.build(e, volatile)
		}
	})
	return h
}

// build notes a row that is not the input.
func (w *results) build(e ast.Expr, volatile bool) {
	u := w.usage
	u.BuildsRow = true
	u.AllVolatile = u.AllVolatile || volatile || e.Kind() != ast.MapKind && w.reads.isVolatile(e)
	for _, entry := range e.AsMap().Entries() {
		w.nameOf(entry.AsMapEntry().Key(), w.reads.isVolatile(entry.AsMapEntry().Value()))
	}
}

// nameOf returns the name of a written column, and notes if that column is volatile.
func (w *results) nameOf(e ast.Expr, volatile bool) (name string, ok bool) {
	name, ok = ConstantText(e)
	switch {
	case ok && volatile:
		w.usage.Volatile = append(w.usage.Volatile, name)
	case volatile || w.reads.isVolatile(e):
		w.usage.AllVolatile = true
	}
	return name, ok
}

// edit notes one call on a row, and returns the history of its result.
func (w *results) edit(call ast.CallExpr, h history, volatile bool) history {
	function, args := call.FunctionName(), call.Args()
	switch {
	case function == "with" && args[0].Kind() == ast.MapKind:
		for _, entry := range args[0].AsMap().Entries() {
			h = w.editColumn(function, entry.AsMapEntry().Key(), entry.AsMapEntry().Value(), h, volatile)
		}
	case function == "without" && args[0].Kind() == ast.ListKind:
		for _, name := range args[0].AsList().Elements() {
			h = w.editColumn(function, name, name, h, volatile)
		}
	default:
		h = w.editColumn(function, args[0], args[len(args)-1], h, volatile)
	}
	return h
}

// editColumn notes the edit of one column. value is its new value, or its new name.
func (w *results) editColumn(function string, column, value ast.Expr, h history, volatile bool) history {
	u := w.usage
	name, isNamed := w.nameOf(column, volatile || w.reads.isVolatile(value))
	edit := Edit{Function: function, Column: name}
	switch function {
	case "rename":
		var hasNewName bool
		edit.NewName, hasNewName = w.nameOf(value, slices.Contains(u.Volatile, name))
		u.AllVolatile = u.AllVolatile || !isNamed && len(u.Volatile) > 0
		isNamed = isNamed && hasNewName
	case "change", "with":
		edit.Constant, edit.IsConstant = ConstantText(value)
		edit.IsOwnHash = w.isHashOf(value, name)
	}
	if !isNamed {
		u.EditsUnnamed, u.UsesAll = true, true
		h.addsUnnamed = h.addsUnnamed || function == "with" || function == "rename"
	}
	if !isNamed || !h.isInput {
		return h
	}
	u.Edits = append(u.Edits, edit)
	if function == "with" {
		u.Set, h.added = append(u.Set, name), append(h.added, name)
		return h
	}
	u.Overwritten = append(u.Overwritten, name)
	if !h.addsUnnamed && !slices.Contains(h.added, name) {
		u.Unguarded = append(u.Unguarded, name)
	}
	if function == "rename" {
		u.Set, h.added = append(u.Set, edit.NewName), append(h.added, edit.NewName)
	} else if !h.addsUnnamed && len(h.added) == 0 {
		u.Masked = append(u.Masked, name)
	}
	return h
}

// isHashOf reports whether e is sha256(row.COLUMN).
func (w *results) isHashOf(e ast.Expr, column string) bool {
	call := e.AsCall()
	if call.FunctionName() != "sha256" || len(call.Args()) != 1 || call.Args()[0].Kind() != ast.SelectKind {
		return false
	}
	hashed := call.Args()[0].AsSelect()
	return w.reads.variables[hashed.Operand().ID()] == "row" && hashed.FieldName() == column
}
