package guard

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

const (
	// SavesKey is the config key with which a pipeline switches off the saving of rows in a sink.
	SavesKey = "saved.rows.enabled"
	// SavedNotePrefix begins the names of a sink's notes that hold a SavedTable.
	SavedNotePrefix = "saved/"
	// UnsweptNotePrefix, followed by a source table, names a sink's note with a value of Report.Unswept.
	UnsweptNotePrefix = "unswept/"
	// RequestSignal is the kind of signal whose data is a Request.
	RequestSignal = "saved-rows"
	// ReportDetail is the key of a sink's Report in the details of its task.
	ReportDetail = "saved.rows"
)

// SavedTable describes a table of the target with the former rows of a copy. Later releases read
// its JSON: only add fields.
type SavedTable struct {
	// Name and Copy are names in the target. Table is the copy's name at the source.
	Name  string `json:"name"`
	Copy  string `json:"copy"`
	Table string `json:"table"`
	// Shard is set if the incident concerns only the rows of that shard.
	Shard string `json:"shard,omitempty"`
	// Incident is a result of IncidentID.
	Incident    string    `json:"incident"`
	Kind        SavedKind `json:"kind,omitempty"`
	BeganUnixMS int64     `json:"began"`
	// Columns lists the source's columns in the table, with commas between them. It is empty if they are unknown.
	Columns string `json:"columns,omitempty"`
	// Added lists its other columns in the same way. Steps or the sink have added them.
	Added string `json:"added,omitempty"`
	// Rows is the latest count of the rows that differ from the copy. Uncounted means that the sink
	// may have saved further rows since.
	Rows      int64 `json:"rows,omitempty"`
	Uncounted bool  `json:"uncounted,omitempty"`
	// Whole marks the rows of a source's table that another one has replaced. They stay as they are,
	// and do not expire.
	Whole bool `json:"whole,omitempty"`
	// Carried marks kept rows that return to their copy by themselves, after its swap or change of
	// key.
	Carried bool `json:"carried,omitempty"`
	// HasBaseline means that the table BaselineName is complete. It may be missing if it has no
	// rows.
	HasBaseline bool `json:"baseline,omitempty"`
	// Misfit means that the rows cannot have the copy's present key.
	Misfit bool `json:"misfit,omitempty"`
	// Dropped lists the columns that the source has dropped since, each after a comma.
	Dropped string `json:"dropped,omitempty"`
	// Unkept means that the copy keeps none of the rows, so that an earlier undo no longer counts.
	Unkept bool `json:"unkept,omitempty"`
	// Gone means that the target lacks a table which the sink should have adopted.
	Gone bool       `json:"gone,omitempty"`
	Undo UndoResult `json:"undo,omitzero"`
}

// IncidentID returns the short name under which users see an incident of a Mark.
func IncidentID(incident string) string {
	sum := sha256.Sum256([]byte(incident))
	return fmt.Sprintf("i%x", sum[:4])
}

// ReadSavedNote returns the table in a sink's note. ok is false for other notes.
func ReadSavedNote(name string, value []byte) (table SavedTable, ok bool) {
	return table, strings.HasPrefix(name, SavedNotePrefix) && json.Unmarshal(value, &table) == nil
}

// Request is work for a sink on its saved rows. All its parts can be repeated.
type Request struct {
	// ID identifies the Result. It is empty for Proven, and for the worker's own requests.
	ID string `json:"id,omitempty"`
	// Count updates the tables that are Uncounted.
	Count bool `json:"count,omitempty"`
	// Check is Count, and also looks whether the target still has the other tables and their kept
	// rows.
	Check bool `json:"check,omitempty"`
	// Adopt has the tables of the target's earlier connectors.
	Adopt []SavedTable `json:"adopt,omitempty"`
	// Undo puts the rows of these tables back in this order, and notes them as kept.
	Undo []SavedTable `json:"undo,omitempty"`
	// Discard drops these tables.
	Discard []string `json:"discard,omitempty"`
	// Release ends the keeping of rows in the copies of these source tables.
	Release []string `json:"release,omitempty"`
	// ReleaseAsOf has, for such a table, the start of the comparison that has found no kept rows, in
	// Unix milliseconds. If rows have been kept since, all stay kept.
	ReleaseAsOf map[string]int64 `json:"release_as_of,omitempty"`
	// Keep notes these rows as kept.
	Keep *Rows `json:"keep,omitempty"`
	// Remove saves and deletes these rows. Mark is that of their repair.
	Remove *Rows  `json:"remove,omitempty"`
	Mark   string `json:"mark,omitempty"`
	// Positions has one entry for each partition, and one for each table that lags behind it. The
	// worker sets it.
	Positions []Position `json:"positions,omitempty"`
	// Proven has, by source table, the gap after which its copy is right again. Only the worker reads it.
	Proven map[string]string `json:"proven,omitempty"`
}

// Position is the offset of a sink's next change, in a partition or in one of its tables.
type Position struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition,omitempty"`
	// Table is empty for all tables without a Position of their own.
	Table string `json:"table,omitempty"`
	// Offset is that of the next change.
	Offset int64 `json:"offset,omitempty"`
}

// Result is the end of a Request.
type Result struct {
	ID string `json:"id"`
	// Error is empty after a success.
	Error string `json:"error,omitempty"`
}

// Report has a sink's saved tables, and the results of its latest requests.
type Report struct {
	Tables  []SavedTable `json:"tables,omitempty"`
	Results []Result     `json:"results,omitempty"`
	// Unswept has, by source table, the time in Unix milliseconds of the latest reload that could not
	// remove stale rows.
	Unswept map[string]int64 `json:"unswept,omitempty"`
}

// nameBytesMax is PostgreSQL's limit for a name, the lowest of all targets.
const nameBytesMax = 63

// SavedName returns the name of a table with saved rows of a copy. id tells such tables apart.
func SavedName(copyName, id string) string { return sideName(copyName, "saved", id) }

// KeptName returns the name of the table whose keys are those of a copy's kept rows. It is the same
// for all connectors, so the rows stay kept when an edit replaces the sink.
func KeptName(copyName string) string { return sideName(copyName, "kept", "") }

// WorkName returns the name of a table that a sink needs for a while. purpose tells such tables apart.
func WorkName(copyName, purpose string) string { return sideName(copyName, "work", purpose) }

// sideName leaves a namespace as it is, and shortens only the table's own name.
func sideName(name, kind, id string) string {
	dot := strings.LastIndexByte(name, '.') + 1
	own := name[dot:]
	sum := sha256.Sum256([]byte(strings.ToLower(own) + "\x00" + id)) // some servers fold the case of names
	suffix := fmt.Sprintf("__%s_%x", kind, sum[:4])
	return name[:dot] + strings.ToValidUTF8(own[:min(len(own), nameBytesMax-len(suffix))], "") + suffix
}

// IsSideName reports whether a name is a result of SavedName, KeptName or WorkName. No source captures
// such a table, because the masks for the copy would not apply to it.
func IsSideName(name string) bool {
	at := strings.LastIndexByte(name, '_')
	stem, hash := name[:at+1], name[at+1:]
	hasKind := slices.ContainsFunc([]string{"__saved_", "__kept_", "__work_"}, func(kind string) bool {
		return strings.HasSuffix(stem, kind)
	})
	return hasKind && len(hash) == 8 && strings.Trim(hash, "0123456789abcdef") == ""
}
