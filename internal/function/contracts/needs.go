package contracts

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// IDOf returns the Step.ID for the text that defines a step.
func IDOf(definition string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(definition))) }

// OfMapping returns the needs of a mapping. listsTables is false if it gets all tables, most of which
// lack its columns. onRows is false for a mapping of whole messages.
func OfMapping(text string, listsTables, onRows bool) Needs {
	u := exprcolumns.Analyze(text)
	n := Needs{
		Reads: u.Read, ReadsAll: u.UsesAll && onRows || u.EditsUnnamed, Masks: u.Written(), Names: u.Mentions,
		Optional: u.Optional, Filters: u.Drops || u.BuildsOnlyFromColumn,
		Projects: u.BuildsRow && onRows && !u.BuildsOnlyFromColumn,
		ByTable:  u.Uses("table", "topic") || slices.Contains(u.Mentions, "table") && !onRows,
	}
	n.Hides = len(u.Overwritten) > 0 || u.Drops || u.BuildsRow || u.EditsUnnamed || overwritesByWith(u)
	if !onRows && u.UsesAll { // it may reach a column as value.data[0].name
		n.Reads = slices.Concat(n.Reads, u.Mentions)
	}
	if listsTables && onRows && !n.ByTable {
		n.Required = u.Masked
	}
	if onRows && !n.ByTable { // whole messages have all values as text
		n.Compared = comparedKinds(u)
	}
	return n
}

// overwritesByWith reports whether a mapping may use with as a mask: to set a column to a constant,
// or to a function of its own value.
func overwritesByWith(u exprcolumns.Usage) bool {
	return slices.ContainsFunc(u.Edits, func(e exprcolumns.Edit) bool {
		return e.Function == "with" && (e.IsConstant || slices.Contains(u.Read, e.Column))
	})
}

// OfCondition returns the needs of a target's when. Tables that bypass it do not reach that target.
func OfCondition(text string) Needs {
	u := exprcolumns.Analyze(text)
	n := Needs{Reads: u.Read, Optional: u.Optional}
	if !u.Uses("table", "schema") {
		n.Compared = comparedKinds(u)
	}
	return n
}

// OfFunction returns the needs of a function. declared has the columns that its user has listed.
func OfFunction(declared []string) Needs {
	return Needs{Reads: declared, Declares: len(declared) > 0, Learns: true, Hides: true}
}

func comparedKinds(u exprcolumns.Usage) map[string]Kind {
	kinds := map[string]Kind{}
	for _, name := range u.Read {
		if kind := kindOfConstants(u.Compared[name]); kind != "" {
			kinds[name] = kind
		}
	}
	return kinds
}
