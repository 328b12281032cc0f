package remask

import (
	"context"
	"slices"
	"strconv"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/parser"

	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// This file cuts the part for one column out of a mapping.

// costMax bounds one evaluation.
const costMax = 10_000_000

// term is a row mapping that computes one column, and ignores the others.
type term struct {
	// text is empty if the value is that of the input's column.
	text string
	// column is the column of the term's result that has the value.
	column string
	// reads has the input's columns that the value depends on.
	reads []string
	// needsColumn means that a NULL or missing column stays so.
	needsColumn bool
	// isGone means that the result lacks the column, and isDropped that there is no result.
	isGone, isDropped bool
	// isInexact means that a stored row cannot give the value. readsAll is one reason.
	isInexact, readsAll bool
}

func (t term) expression() string {
	switch {
	case t.isGone:
		return "row.without(" + strconv.Quote(t.column) + ")"
	case t.text == "":
		return "row"
	}
	return t.text
}

// parsedMapping is a step's mapping.
type parsedMapping struct {
	text string
	// rows is the expression that makes a row of variable. It is nil for a filter, or if isOpaque.
	rows     ast.Expr
	variable string
	// isOpaque means that the mapping can change any column. It certainly changes those in named.
	isOpaque bool
	named    []string
	// filters means that it can drop rows.
	filters bool
	// seesText marks a mapping of messages, in which numbers and times are text.
	seesText bool
	// reorders means that the columns of its result can have another order.
	reorders bool
	mentions []string
}

func parseMapping(text string) *parsedMapping {
	m := &parsedMapping{text: text, variable: "row"}
	usage := exprcolumns.Analyze(text)
	m.named, _ = usage.Changed()
	m.mentions = usage.Mentions
	m.reorders = usage.BuildsRow || slices.ContainsFunc(usage.Edits, func(e exprcolumns.Edit) bool {
		return e.NewName != ""
	})
	compiled, err := mapping.Compile(text, costMax)
	if err == nil && compiled.IsFilter() {
		m.filters = true
		return m
	}
	if err == nil {
		m.rows = exprcolumns.Parse(text)
		if !compiled.OnRows() {
			m.rows, m.variable = rowsOfRecord(m.rows)
			m.seesText = true
		}
	}
	if m.rows != nil {
		s := slicer{parsedMapping: m}
		s.slice(m.rows, "")
		m.filters = s.sawDrop
		m.isOpaque = s.failed
	}
	if m.rows == nil || m.isOpaque {
		m.rows, m.isOpaque = nil, true
	}
	return m
}

// rowsOfRecord returns e and r of {"value": value.rows(r, e)}, or nil for another expression.
func rowsOfRecord(record ast.Expr) (rows ast.Expr, variable string) {
	for _, entry := range record.AsMap().Entries() {
		name, _ := exprcolumns.ConstantText(entry.AsMapEntry().Key())
		call := entry.AsMapEntry().Value().AsCall()
		isRows := call.FunctionName() == "rows" && call.Target().AsIdent() == "value" && len(call.Args()) == 2
		if name == "value" && isRows {
			rows, variable = call.Args()[1], call.Args()[0].AsIdent()
		} else if name != "key" && name != "headers" {
			return nil, ""
		}
	}
	return rows, variable
}

// termFor returns the term for a column of a table, whose name has no schema.
func (m *parsedMapping) termFor(table, column string) term {
	switch {
	case m.isOpaque && slices.Contains(m.named, column):
		return term{text: m.text, column: column, reads: []string{column}, isInexact: true}
	case m.rows == nil:
		return term{column: column}
	}
	s := slicer{parsedMapping: m, table: table}
	t := s.slice(m.rows, column)
	if t.text != "" && m.variable != "row" {
		t.text = "cel.bind(" + m.variable + ", row, " + t.text + ")"
	}
	return t
}

// slicer makes one term.
type slicer struct {
	*parsedMapping
	// table is empty if conditions on the table stay open.
	table           string
	failed, sawDrop bool
}

func (s *slicer) slice(e ast.Expr, column string) term {
	call, same := e.AsCall(), term{column: column}
	switch {
	case e.AsIdent() == s.variable || e.AsIdent() == "keep":
		return same
	case e.AsIdent() == "drop" || e.Kind() == ast.LiteralKind:
		same.isDropped = e.Kind() != ast.LiteralKind || e.AsLiteral().Value() != true
		s.sawDrop = s.sawDrop || same.isDropped
		return same
	case call.FunctionName() == "fail":
		return term{column: column, isDropped: true}
	case e.Kind() == ast.MapKind:
		return s.sliceEntries(e, column, term{column: column, isGone: true})
	case call.FunctionName() == operators.Conditional:
		return s.sliceBranches(call.Args(), column)
	case call.IsMemberFunction() && len(call.Args()) > 0:
		return s.sliceEdit(call, column)
	}
	s.failed = true
	return same
}

func (s *slicer) sliceEdit(call ast.CallExpr, column string) term {
	t, args := s.slice(call.Target(), column), call.Args()
	switch call.FunctionName() {
	case "with":
		return s.sliceEntries(args[0], column, t)
	case "without":
		if slices.Contains(s.names(args[0]), column) {
			return term{column: column, isGone: true}
		}
	case "rename":
		from, to := s.name(args[0]), s.name(args[1])
		if column == to {
			return s.slice(call.Target(), from)
		} else if column == from {
			return term{column: column, isGone: true}
		}
	case "change":
		if s.name(args[0]) == column && !t.isGone {
			t.needsColumn = t.needsColumn || t.text == ""
			t.text = t.expression() + ".change(" + strconv.Quote(t.column) + ", " + s.read(args[1], &t) + ")"
		}
	default:
		s.failed = true
	}
	return t
}

// sliceEntries returns the term for a column of an object, or else another one.
func (s *slicer) sliceEntries(object ast.Expr, column string, otherwise term) term {
	s.failed = s.failed || object.Kind() != ast.MapKind
	for _, entry := range object.AsMap().Entries() {
		if s.name(entry.AsMapEntry().Key()) != column {
			continue
		}
		value := entry.AsMapEntry().Value()
		operand, name := exprcolumns.NamedMember(value)
		if operand != nil && operand.AsIdent() == s.variable && value.AsCall().FunctionName() != operators.In {
			return term{column: name}
		}
		t := term{column: column}
		t.text = "row.with({" + strconv.Quote(column) + ": " + s.read(value, &t) + "})"
		return t
	}
	return otherwise
}

// sliceBranches takes the arguments of a conditional. Filters do not apply to stored rows, so a branch
// that drops the row yields to the other one.
func (s *slicer) sliceBranches(args []ast.Expr, column string) term {
	yes, no := s.slice(args[1], column), s.slice(args[2], column)
	var t term
	condition := s.read(args[0], &t)
	isSame := yes.expression() == no.expression() && yes.column == no.column
	switch {
	case no.isDropped || isSame && !yes.isDropped:
		return yes
	case yes.isDropped:
		return no
	}
	if holds, known := s.holdsForTable(condition, t); known && holds {
		return yes
	} else if known {
		return no
	}
	t.column, t.text = yes.column, "(("+condition+") ? "+yes.expression()+" : "+no.expression()+")"
	t.isInexact = t.isInexact || yes.column != no.column
	for _, branch := range []term{yes, no} {
		t.reads = slices.Concat(t.reads, branch.reads, []string{branch.column})
		t.isInexact, t.readsAll = t.isInexact || branch.isInexact, t.readsAll || branch.readsAll
	}
	return t
}

// holdsForTable decides a condition that depends only on the table. t has its inputs.
//
//nolint:contextcheck,nolintlint // costMax bounds the evaluation; only callers get the finding
func (s *slicer) holdsForTable(condition string, t term) (holds, known bool) {
	if s.table == "" || len(t.reads) > 0 || t.isInexact {
		return false, false
	}
	m, err := mapping.Compile(condition, costMax)
	if err != nil || !m.OnRows() || m.UsesOp() {
		return false, false
	}
	action, _, err := m.ApplyRow(context.Background(), &mapping.Change{Table: s.table})
	return action == mapping.Keep, err == nil
}

// storedVariables are those that a stored row can give to an expression.
var storedVariables = []string{"row", "table", "op", "keep", "drop"}

// read returns the text of an expression, and adds its inputs to a term.
func (s *slicer) read(e ast.Expr, t *term) string {
	text, err := parser.Unparse(e, nil)
	if err != nil {
		t.isInexact = true
		return s.text
	}
	// The call declares the variable. In a list, a row counts as a value, and not as the result.
	usage := exprcolumns.Analyze("[].rows(" + s.variable + ", [" + text + "])")
	isUnstored := func(variable string) bool { return !slices.Contains(storedVariables, variable) }
	t.reads = append(t.reads, usage.Read...)
	t.readsAll = t.readsAll || usage.UsesAll
	t.isInexact = t.isInexact || t.readsAll || slices.ContainsFunc(usage.Variables, isUnstored)
	return text
}

func (s *slicer) name(e ast.Expr) string {
	name, ok := exprcolumns.ConstantText(e)
	s.failed = s.failed || !ok
	return name
}

// names takes a text or a list of texts.
func (s *slicer) names(e ast.Expr) (names []string) {
	if e.Kind() != ast.ListKind {
		return []string{s.name(e)}
	}
	for _, element := range e.AsList().Elements() {
		names = append(names, s.name(element))
	}
	return names
}
