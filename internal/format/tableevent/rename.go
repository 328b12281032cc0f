package tableevent

// FormerHeader is on a source's record with the first table event after a rename. Its value is a Former, as JSON.
const FormerHeader = "millrace.former"

// Former has a table's names before a rename of the table or of columns.
type Former struct {
	Schema string `json:"schema"`
	Name   string `json:"name"`
	Topic  string `json:"topic"`
	// Columns maps renamed columns to their former names. There are several if the source cannot tell which is right.
	Columns map[string][]string `json:"columns,omitempty"`
	// Guessed means that the table still has the former columns, and that the new ones may be unrelated.
	Guessed bool `json:"guessed,omitempty"`
	// Optional has the former columns that earlier records have lacked too.
	Optional []string `json:"optional,omitempty"`
	// Uncertain means that Columns pairs new columns with lost ones, without proof that they are
	// the same. If a new table has replaced another one, Schema and Name are its present name.
	Uncertain bool `json:"uncertain,omitempty"`
}

// AnyColumn stands for all other columns in a list of Former.Columns.
const AnyColumn = "\x00"

// Rename tells steps and sinks of a rename. A swap of names leaves the table's shape as it is, so they
// could not see it otherwise.
type Rename struct {
	Former Former `json:"former"`
	// ID tells a repeated event from a later rename with the same names.
	ID string `json:"id,omitempty"`
}

// FormerName returns the table's schema.name before the event, or "" if it has not changed. e may be nil.
func (e *Event) FormerName() string {
	if e == nil || e.Rename == nil {
		return ""
	}
	if name := e.Rename.Former.Schema + "." + e.Rename.Former.Name; name != e.Name {
		return name
	}
	return ""
}
