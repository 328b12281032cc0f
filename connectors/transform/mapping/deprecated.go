package mapping

import (
	"slices"

	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// This file keeps the released names that Mapping.Usage and Template.Usage have replaced.

// ChangedColumns returns the columns that a mapping may change or remove. known is false if it may
// also drop or route records, or change other columns.
//
// Deprecated: Use Mapping.Usage.
func ChangedColumns(text string) (columns []string, known bool) {
	return exprcolumns.Analyze(text).Changed()
}

// Mentions returns a mapping's constant texts and selected members.
//
// Deprecated: Use Mapping.Usage.
func Mentions(text string) (names []string) { return exprcolumns.Analyze(text).Mentions }

// MaskedColumns returns the columns that the mapping changes or removes without a has(…).
//
// Deprecated: Use Mapping.Usage.
func (m *Mapping) MaskedColumns() []string { return m.usage.Masked }

// EditedColumns returns the columns that a row mapping edits by name, and whether it can return a
// new row.
//
// Deprecated: Use Mapping.Usage.
func EditedColumns(text string) (names []string, buildsRow bool) {
	u := exprcolumns.Analyze(text)
	return u.Written(), u.BuildsRow || u.EditsUnnamed
}

// UsedColumns returns names among which are all columns that a mapping uses, unless all is true.
//
// Deprecated: Use Mapping.Usage.
func UsedColumns(text string) (names []string, all bool) {
	u := exprcolumns.Analyze(text)
	return u.Mentions, u.UsesAll || u.Uses("value")
}

// VolatileColumns returns the columns of a row mapping's result that depend on more than the row.
// known is false if any column may do so.
//
// Deprecated: Use Mapping.Usage.
func VolatileColumns(text string) (columns []string, known bool) {
	u := exprcolumns.Analyze(text)
	return u.Volatile, !u.AllVolatile && !u.Uses("value")
}

// WhenColumns returns the columns that a condition requires.
//
// Deprecated: Use When.Usage.
func WhenColumns(text string) (columns []string) { return exprcolumns.Analyze(text).Required }

// ReadsContext reports whether an expression reads the context of transactions.
//
// Deprecated: Use Mapping.Usage.
func ReadsContext(text string) bool { return exprcolumns.Analyze(text).Uses(contextName) }

// Operands returns the columns that an expression reads, with their compared constants.
//
// Deprecated: Use Mapping.Usage.
func Operands(text string) map[string][]any {
	u := exprcolumns.Analyze(text)
	for _, name := range u.Read {
		u.Compared[name] = append([]any{}, u.Compared[name]...)
	}
	return u.Compared
}

// Reads describes the use that a condition, template or row mapping makes of a change.
//
// Deprecated: Use Mapping.Usage.
type Reads struct {
	// Columns are the required columns, and OldColumns the ones in before or changed.
	Columns, OldColumns []string
	// AllOld, Values and Context mean that it reads all old values, any column, and the context.
	AllOld, Values, Context bool
	// ContextMembers are the members of the context that it names.
	ContextMembers []string
}

// NeedsOldValues reports whether the expression reads before or changed.
func (r Reads) NeedsOldValues() bool { return r.AllOld || len(r.OldColumns) > 0 }

// NeedsOld reports whether the expression may read a column's old value.
func (r Reads) NeedsOld(column string) bool { return r.AllOld || slices.Contains(r.OldColumns, column) }

// ReadsOf analyses an expression. The result is zero for an invalid one.
//
// Deprecated: Use Mapping.Usage.
func ReadsOf(text string) Reads {
	u := exprcolumns.Analyze(text)
	return Reads{u.Required, u.Old, u.AllOld, u.ReadsValues(), u.Uses(contextName), u.ContextMembers}
}

// Reads returns the columns that the template reads.
//
// Deprecated: Use Template.Usage.
func (t *Template) Reads() Reads { return ReadsOf(t.expression) }
