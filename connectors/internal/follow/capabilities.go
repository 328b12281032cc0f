package follow

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// A Target may implement the interfaces in this file.

// Adapter is a target that changes the names or types of columns, and adds the columns of the shape
// itself.
type Adapter interface {
	// Adapt returns a sample's table as the target stores it, and its layout with the target's names.
	Adapt(s *State, e *connectors.TableEvent, table string, c *record.ChangeEvent) (*record.Table, tables.Layout, error)
}

// Describer is a target that uses more of a table's definition than its columns and key.
type Describer interface {
	// Describe is called when the table has its columns. It may change the state's Details.
	Describe(ctx context.Context, s *State, d Description) error
}

// Description is a table event whose columns the target has got.
type Description struct {
	Event *connectors.TableEvent
	// Table and Layout are the results of Adapt.
	Table  *record.Table
	Layout tables.Layout
	// Created is true if the event has created the table.
	Created bool
}

// Adopter is a target that records which connector has written a table.
type Adopter interface {
	// Adopt takes an existing table or shard over, and returns the layout that its former owner has
	// stored. The layout is empty if there is none.
	Adopt(ctx context.Context, table, shard string) (tables.Layout, error)
}

// Mover is a target whose views, grants or indexes follow a renamed table. When tables swap their
// names, the follower leaves such a table under its name, and moves the rows.
type Mover interface {
	// HasDependents reports whether users have put views, grants, indexes or triggers on a table.
	HasDependents(ctx context.Context, table string) (bool, error)
	// MoveRows replaces the rows of a table by those of another one, which stays as it is.
	MoveRows(ctx context.Context, from, to string) error
}

// Side is the content of a reload's side table. Its values are stored.
type Side string

const (
	// SideKeys has the key of each row that the reload has written to the table.
	SideKeys Side = "sweep"
	// SideRows gets all changes in place of the table, whose key cannot identify the rows.
	SideRows Side = "replace"
)

// SideTables is a target that notes the rows of a reload in a side table, not in StampColumn. While
// State.Side is set, the sink writes to that table too.
type SideTables interface {
	// HasRows reports whether a table has rows of a shard.
	HasRows(ctx context.Context, table string, shard Shard) (bool, error)
	// CreateSide creates the empty side table for a reload.
	CreateSide(ctx context.Context, s *State, src *record.Table, r Reload) error
	// ConvertSide gives the side table the changed types. It reports whether its rows fit them.
	ConvertSide(ctx context.Context, s *State, c Conversion) (fits bool, err error)
	// ApplySide removes the rows whose keys the side table lacks, or replaces all rows by its rows.
	// It reports whether the side table exists.
	ApplySide(ctx context.Context, s *State, src *record.Table, rows Stale) (found bool, err error)
	DropSide(ctx context.Context, s *State) error
}

// SideComparer lets a Guard protect a target with SideTables. Only stream topics need it.
type SideComparer interface {
	// CountUnseen is Target.Count for the rows of a shard that the side table lacks. It reports whether
	// the side table exists.
	CountUnseen(ctx context.Context, s *State, src *record.Table, rows Stale, key []string) (Tally, bool, error)
	// MergeSide adds the rows of SideRows that the table lacks. Each row is then there as often as
	// in the table before or in the side table, whichever is more.
	MergeSide(ctx context.Context, s *State, src *record.Table, shard Shard) error
}
