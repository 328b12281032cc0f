package snapshot

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/rowstate"
	"github.com/millrace/millrace/connectors/record"
)

// Announcer is implemented by sources that send table events.
type Announcer[K Name] struct {
	Options *cdc.Options
	// Catalog and Envelope are those of the source's tables.
	Catalog  string
	Envelope *record.Envelope
	ID       func(schema, name string) K
	// Batch returns the batch that the stream fills. It is called on the stream's goroutine.
	Batch func() *cdc.Batch
	// Omits reports whether the stream leaves out a table although it is captured. It is called on the stream's
	// goroutine, and may be nil.
	Omits func(K) bool
	// Selects reports whether the config selects a table, which need not exist.
	Selects func(K) bool
	// LogsDDL means that the source calls RenameColumns for each change of a table's columns.
	LogsDDL bool
	// Refresh acts on all changes up to now that the log lacks. It is called on another goroutine, and may be nil.
	Refresh func(context.Context) error
}

// announcer has the settings and stores that all work on table events shares. Announce sets its
// fields before any goroutine starts. The stream's goroutine owns told, first, vacancies and rows.
type announcer[K Name] struct {
	Announcer[K]
	// isOn is false without table events. All other fields are zero then.
	isOn bool
	// inPipeline is cdc.InPipeline, and showGap is TaskContext.ReportGap.
	inPipeline bool
	showGap    func(connectors.Gap)
	told       *directory
	first      firstNames
	// vacancies are the vacant names that first lacks, the oldest one first.
	vacancies []string
	// rows is nil unless the source completes changes.
	rows *rowstate.Store
}

func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// version counts the changes of descriptions. Any goroutine may call it.
func (a *announcer[K]) version() uint64 { return a.told.version.Load() }
