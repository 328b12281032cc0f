package connectors

import (
	"context"

	"github.com/millrace/millrace/connectors/record"
)

// The methods in this file are called on a task that was never opened. Their config has its secrets resolved. They
// must return when ctx ends.

// Surveyor is a source task that can describe the tables of a config.
type Surveyor interface {
	// Survey reads the source's catalog, and changes nothing.
	Survey(ctx context.Context, config map[string]string) (*Survey, error)
}

// Survey is the present state of a source's captured tables.
type Survey struct {
	Tables []SurveyedTable
	// Findings are the problems that a running task would report.
	Findings []Finding
	// Notes describe special handling that still gives a right copy, such as repeated reloads of a table.
	Notes []Finding
	// ContextColumns are the columns of the table in ContextTableKey, or nil if they are unknown.
	ContextColumns []string
}

// SurveyedTable is a captured table.
type SurveyedTable struct {
	Table      *record.Table
	Definition *TableDefinition
	Topic      string
	// Rows and Bytes are estimates. They are negative if unknown.
	Rows, Bytes int64
	// PartialOldRows is true if updates and deletes are known to have only the key of the old row.
	PartialOldRows bool
	// OldRowsFix then says how to get whole old rows, as Finding.Fix does. Its commands have quoted names.
	OldRowsFix string
	// Unlogged names the changes that the table is known to get, and that the log lacks. It
	// completes the sentence "table t …". UnloggedFix then says how to get them into the log, as
	// Finding.Fix does.
	Unlogged, UnloggedFix string
	// Unsampled is true if the columns are only the declared ones, because no record could be read.
	Unsampled bool
	// NoReload is true if the source cannot read the table again.
	NoReload bool
}

// TargetPlanner is a sink task that can predict how it stores a source's tables.
type TargetPlanner interface {
	// PlanTargets returns one plan for each table, in the same order. It reads the target, and changes nothing.
	PlanTargets(ctx context.Context, config map[string]string, tables []SurveyedTable) ([]TargetPlan, error)
}

// TargetPlan describes the target of one table.
type TargetPlan struct {
	Name   string
	Exists bool
	// Foreign is true if the table has rows, and no sink has recorded it as a copy. A load would destroy these rows.
	Foreign bool
	Columns []ColumnPlan
	// Findings are the problems that would suspend the table.
	Findings []Finding
	// Query reads the table's current rows, in the target's language. It may be empty.
	Query string `json:",omitempty"`
}

// ColumnPlan describes the target of one column.
type ColumnPlan struct {
	Name, SourceType, TargetType string
	// Loss describes a loss that does not depend on the values, as for a column that is left out.
	Loss string
	// Limits describes the values that the column holds. The plan looks for others in the source.
	Limits Limits
}

// Cleaner is a task that can remove the objects that Plugin.Leaves lists, such as a replication slot.
type Cleaner interface {
	// Clean removes the objects of a deleted connector, but never copied data. It can be repeated.
	Clean(ctx context.Context, config map[string]string) error
}
