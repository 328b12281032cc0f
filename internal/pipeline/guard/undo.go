package guard

import "strings"

// NamedKeys is the largest number of keys in an UndoResult.
const NamedKeys = 20

// UndoRule says which rows of a saved table an undo must leave out, because their keys have had a
// newer change. The log and the baseline each see changes that the other misses. The baseline
// misses a row that has come and gone, and the log misses repairs, cascades and the time between
// two sinks.
type UndoRule struct {
	// All leaves out every row.
	All bool
	// Present leaves out the keys that the copy has.
	Present bool
	// Logged leaves out the keys that the log has changed. The table ChangedName has them.
	Logged bool
	// Differing leaves out the keys for which the copy no longer equals the table BaselineName.
	Differing bool
}

// UndoRule returns the rule for the table's rows.
func (t SavedTable) UndoRule() UndoRule {
	switch {
	case t.Kind == ReplacedKeptRows: // a newer change is the reason why each of them is here
		return UndoRule{All: true}
	case t.Kind == KeptPointer:
		return UndoRule{All: true}
	case t.Kind == UndeliveredRows: // only a later delivery changes such a row, and the copy then has it
		return UndoRule{Present: true}
	}
	return UndoRule{Logged: !t.Misfit, Differing: t.HasBaseline}
}

// NeedsBaseline reports whether the sink must note the copy's present rows for the table's keys.
// The work that replaces the rows of a Whole or Carried table may not have begun yet.
func (t SavedTable) NeedsBaseline() bool {
	return t.UndoRule().Logged && !t.Whole && !t.Carried && (t.Uncounted || !t.HasBaseline)
}

// UndoResult is the outcome of the latest undo of a saved table.
type UndoResult struct {
	// Newer counts the rows that have stayed out because of a newer change, and Refused those that
	// an index or a constraint of the copy has rejected.
	Newer   int64 `json:"newer,omitempty"`
	Refused int64 `json:"refused,omitempty"`
	// Keys lists up to NamedKeys of their keys.
	Keys string `json:"keys,omitempty"`
}

// ChangedName returns the name of the table with those saved rows whose keys the log has changed
// since.
func ChangedName(savedName string) string { return besideSaved(savedName, "changed") }

// BaselineName returns the name of the table with the rows that an incident has left in the copy,
// in place of the saved ones.
func BaselineName(savedName string) string { return besideSaved(savedName, "baseline") }

// besideSaved depends only on the saved table's name, which stays when the copy gets another one.
func besideSaved(savedName, purpose string) string {
	at := strings.LastIndex(savedName, "__")
	if at < 0 {
		at = len(savedName)
	}
	return WorkName(savedName[:at], purpose+strings.ToLower(savedName[at:]))
}
