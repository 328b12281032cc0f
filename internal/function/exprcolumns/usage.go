// Package exprcolumns finds the use that a CEL expression makes of a table's columns.
//
// Analyze serves row mappings, record mappings with value.rows(r, …), conditions and translated
// templates. It parses the text once, and needs neither types nor a program. One walk finds the
// reads (reads.go), and a second one follows the results and their edits (results.go). A use that
// the walks do not understand counts as a use of all columns.
package exprcolumns

import (
	"maps"
	"slices"

	"cel.dev/cel-go/common"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/parser"
)

// Usage describes an expression. Its lists of names are sorted, and have no duplicates.
type Usage struct {
	// Invalid means that the text is empty or has a syntax error. UsesAll, BuildsRow and
	// AllVolatile are then true.
	Invalid bool
	// Variables are the variables of the language that it names, such as row, op or context.
	// The r of value.rows(r, …) counts as row.
	Variables []string
	// Mentions are all constant texts and selected members. Each may name a table or a column.
	Mentions []string
	// UsesAll means that the result may depend on columns that are not in Mentions.
	UsesAll bool

	// Read are the columns that it names in row, key, after, before or changed. Each is either
	// Optional, because of has(row.a), row.?a or "a" in row, or Required.
	Read, Optional, Required []string
	// Old are the columns that it names in before or changed. AllOld means that it uses one of
	// these variables as a whole.
	Old    []string
	AllOld bool
	// Whole are the variables that it uses as a whole, and not only through named columns.
	Whole []string
	// Compared has the constants with which it compares a column, as Go values.
	Compared map[string][]any
	// ContextMembers are the members of the transaction's context that it names.
	ContextMembers []string

	// Edits are the edits by name, in the order in which they apply.
	Edits []Edit
	// Overwritten are the columns that change or without names, and the old names of rename.
	Overwritten []string
	// Unguarded are the Overwritten columns that the input should have: has(…) does not test them,
	// and no earlier edit may have added them.
	Unguarded []string
	// Masked are the Unguarded columns of change and without that follow no with or rename.
	Masked []string
	// Set are the columns that with names, and the new names of rename.
	Set []string
	// EditsUnnamed means that an edit computes the names of its columns.
	EditsUnnamed bool

	// Branches means that a condition selects among results, and Drops that it may drop a row.
	Branches, Drops bool
	// BuildsRow means that it may return a new row or message, which may lack any column.
	BuildsRow bool
	// BuildsOnlyFromColumn means that BuildsRow holds only because a result is a column, as in
	// row.active. Such a result replaces the row only if it is an object.
	BuildsOnlyFromColumn bool
	// Routes means that a record mapping may set the topic.
	Routes bool

	// Stable means that the result depends only on the row and its table, and so is the same in
	// each change and each load.
	Stable bool
	// Volatile are the result's columns that depend on more, such as on commit_time. Their earlier
	// values cannot be computed again. AllVolatile means that any column may do so.
	Volatile    []string
	AllVolatile bool
}

// Edit is the effect of one call on one column.
type Edit struct {
	// Function is change, without, with or rename.
	Function string
	// Column is the edited column. NewName is the name that rename gives it.
	Column, NewName string
	// Constant is the text that the column gets, if IsConstant is true.
	Constant   string
	IsConstant bool
	// IsOwnHash means that the column gets sha256 of its value in the input.
	IsOwnHash bool
}

// Analyze describes an expression.
func Analyze(text string) Usage {
	root := Parse(text)
	if root == nil {
		return Usage{Invalid: true, UsesAll: true, BuildsRow: true, AllVolatile: true}
	}
	var u Usage
	reads := findReads(root, &u)
	u.Whole = union(slices.Collect(maps.Values(reads.wholeUses)))
	followResults(root, reads, &u)
	for _, variable := range reads.wholeUses {
		u.UsesAll = u.UsesAll || variable != "key" // the key's columns are known without a mention
		u.AllOld = u.AllOld || variable == "before" || variable == "changed"
		if variable == "value" { // a message also has times and positions
			u.Stable, u.AllVolatile = false, true
		}
	}
	u.Required = without(u.Read, u.Optional)
	u.Unguarded, u.Masked = without(u.Unguarded, reads.tested), without(u.Masked, reads.tested)
	for _, names := range []*[]string{
		&u.Variables, &u.Mentions, &u.Read, &u.Optional, &u.Required, &u.Old, &u.ContextMembers,
		&u.Overwritten, &u.Unguarded, &u.Masked, &u.Set, &u.Volatile,
	} {
		*names = union(*names)
	}
	return u
}

// Uses reports whether the expression names any of some variables.
func (u Usage) Uses(variables ...string) bool {
	return slices.ContainsFunc(variables, func(name string) bool { return slices.Contains(u.Variables, name) })
}

// ReadsValues reports whether the expression reads any value of a row.
func (u Usage) ReadsValues() bool { return u.Uses("row", "key", "after", "before") }

// NeedsOldValues reports whether the expression reads before or changed.
func (u Usage) NeedsOldValues() bool { return u.AllOld || len(u.Old) > 0 }

// NeedsOld reports whether the expression may read a column's old value.
func (u Usage) NeedsOld(column string) bool { return u.AllOld || slices.Contains(u.Old, column) }

// Written returns the columns that are Overwritten or Set.
func (u Usage) Written() []string { return union(u.Overwritten, u.Set) }

// Changed returns the columns that change, with and without name. complete is false if the mapping
// may also drop or route rows, or rename or change other columns.
func (u Usage) Changed() (columns []string, complete bool) {
	complete = !u.BuildsRow && !u.EditsUnnamed && !u.Drops && !u.Routes
	for _, edit := range u.Edits {
		if edit.Function == "rename" {
			complete = false
		} else {
			columns = append(columns, edit.Column)
		}
	}
	return union(columns), complete
}

// Parse returns the tree of an expression, or nil if it is invalid. It expands no macros, so has,
// rows and the loops stay calls.
func Parse(text string) ast.Expr {
	p, err := parser.NewParser(parser.EnableOptionalSyntax(true))
	if err != nil {
		return nil
	}
	tree, problems := p.Parse(common.NewTextSource(text))
	if len(problems.GetErrors()) > 0 {
		return nil
	}
	return tree.Expr()
}

// ConstantText returns the value of a string literal.
func ConstantText(e ast.Expr) (text string, ok bool) {
	if e.Kind() == ast.LiteralKind {
		text, ok = e.AsLiteral().Value().(string)
	}
	return text, ok
}

func union(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

func without(names, removed []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(removed, name) })
}
