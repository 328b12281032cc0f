package contracts

import (
	"slices"

	"github.com/millrace/millrace/internal/format/tableevent"
)

// Needs describes the use that a step makes of columns. A pipeline puts its JSON into configs, so
// later releases read it.
type Needs struct {
	// Reads are the columns on whose values the result depends. ReadsAll means any column.
	Reads    []string `json:"reads,omitempty"`
	ReadsAll bool     `json:"reads_all,omitempty"`
	// Masks are the columns that the step overwrites or removes. Projects means that it builds a new row.
	Masks    []string `json:"masks,omitempty"`
	Projects bool     `json:"projects,omitempty"`
	// Required are the columns that each of the step's tables must have.
	Required []string `json:"required,omitempty"`
	// Compared has the kind of the constants with which the step compares a column. The Optional columns
	// can have another meaning in each table.
	Compared map[string]Kind `json:"compared,omitempty"`
	Optional []string        `json:"optional,omitempty"`
	// Hides is true if the step can keep values or rows from the targets. It then also matters which
	// tables bypass it.
	Hides bool `json:"hides,omitempty"`
	// Filters is true if it can drop a row.
	Filters bool `json:"filters,omitempty"`
	// Names are all names in an expression. They can be members of a document, and with ByTable, the
	// tables that it treats differently.
	Names   []string `json:"names,omitempty"`
	ByTable bool     `json:"by_table,omitempty"`
	// Learns is true for a function. Its results show the columns that it changes.
	Learns bool `json:"learns,omitempty"`
	// Declares is true if a function's user has listed its columns in Reads.
	Declares bool `json:"declares,omitempty"`
	// Protects is true for an entry of protect, whose column is in Masks.
	Protects bool `json:"protects,omitempty"`
	// OnlyRenames limits the check to announced renames. Outside a pipeline, nobody could accept the rest.
	OnlyRenames bool `json:"-"`
	// Accepted has the values of function.renames.accepted.
	Accepted []string `json:"accepted,omitempty"`
}

func (n *Needs) names(column string) bool {
	return slices.Contains(n.Reads, column) || slices.Contains(n.Masks, column)
}

// loses reports whether a shape would leave an entry of protect without any effect.
func (n *Needs) loses(shape Shape, column string) bool {
	return n.Protects && slices.Contains(n.Required, column) && !shape.has(column)
}

// acceptsName reports whether the config accepts a new TABLE or TABLE.COLUMN.
func (n *Needs) acceptsName(name string) bool {
	return slices.Contains(n.Accepted, name) || slices.Contains(n.Accepted, "*")
}

// Step is a step as the check sees it.
type Step struct {
	// ID identifies the step within its connector. A function keeps it in all versions.
	ID string
	// Upstream identifies the steps before it, and Rewritten has the columns that they change. After their
	// edit, the step takes these columns as they come.
	Upstream  string
	Rewritten []string
	Needs
	// Gets reports whether a table passes through the step.
	Gets func(t Table) bool
	// AlsoProtects, for an entry of protect, reports whether another entry has a column. It may be nil.
	AlsoProtects func(t Table, column string) bool
	// Rules may be nil.
	Rules *Rules
}

// isCovered reports whether other steps already mask or filter a table by the same columns as this step.
func (s *Step) isCovered(table string, columns []string) bool {
	var masked, read []string
	for i := 0; s.Rules != nil && i < len(s.Rules.Covers); i++ {
		if cover := &s.Rules.Covers[i]; s.Rules.Matches(cover.Tables, table) {
			masked, read = append(masked, cover.Masks...), append(read, cover.Filters...)
		}
	}
	return !slices.ContainsFunc(columns, func(name string) bool {
		if s.Learns || slices.Contains(s.Masks, name) {
			return !slices.Contains(masked, name)
		}
		return !slices.Contains(read, name)
	})
}

// Table identifies a table in a stream.
type Table struct {
	// Name is schema.table at the source.
	Name string `json:"table"`
	// Topic is the table's own topic, which the patterns of steps match.
	Topic string `json:"topic,omitempty"`
}

// Sighting is a table as one message shows it.
type Sighting struct {
	Table
	// ID identifies the table across renames. Only some events have it.
	ID string
	// Shape is nil if the message does not show the columns.
	Shape Shape
	// Appeared is true if the table is newer than its source.
	Appeared bool
	// Former is the table before a rename. It is zero without one.
	Former Table
	// Renames are the renames of columns that the source announces.
	Renames []Rename
}

// Rename says that a column may have the values of another one. Later releases read its JSON.
type Rename struct {
	// From is AnyColumn if there are too many candidates to list.
	From string `json:"from"`
	To   string `json:"to"`
	// Certain is false if the source knows only that one column has come as the other has gone.
	Certain bool `json:"certain,omitempty"`
	// Event identifies the announcement.
	Event string `json:"event,omitempty"`
	// Optional is true if records have lacked From before. It is not stored.
	Optional bool `json:"-"`
	// Settled is true if the rename has happened before the step's edit, and has then held no table.
	Settled bool `json:"settled,omitempty"`
}

// AnyColumn stands for all other columns in Rename.From.
const AnyColumn = tableevent.AnyColumn
