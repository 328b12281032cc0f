package follow

import (
	"cmp"
	"context"
	"errors"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// StampColumn holds the stamp of the reload that has written a row.
const StampColumn = "_millrace_reload"

// Target is the side of a sink that changes tables. A change is durable when its method
// returns, or else commits with the states in the Store. A repeated call changes nothing. The
// follower calls the methods that change a table only if the table exists.
type Target interface {
	// Locate returns the table of a sample row, and the row with its key.
	Locate(ctx context.Context, sample *record.Record) (table string, c *record.ChangeEvent, err error)
	// Inspect makes the table's pending rows durable, and describes the table.
	Inspect(ctx context.Context, table string) (Copy, error)
	// IsForeign reports whether a table exists, and has rows that no sink has written.
	IsForeign(ctx context.Context, table string) (bool, error)
	// Ensure creates the table, and adds and widens columns, as the row c would.
	Ensure(ctx context.Context, table string, c *record.ChangeEvent) error
	// RenameTable fails if another table has the new name.
	RenameTable(ctx context.Context, from, to string) error
	DropTable(ctx context.Context, table string) error
	RenameColumn(ctx context.Context, table, from, to string) error
	DropColumn(ctx context.Context, table, column string) error
	// Convert changes types and the key. It reports whether it has lost values or rows.
	Convert(ctx context.Context, table string, c Conversion) (lost bool, err error)
	// Fill gives the rows of a shard the Default of a column that is new to the shard.
	Fill(ctx context.Context, table string, c *record.Column, shard Shard) error
	// CopyColumn copies the values of one column to another, in the rows of a shard.
	CopyColumn(ctx context.Context, table, from, to string, shard Shard) error
	// CopyRows creates a table with the columns, the key and a shard's rows of another one. It
	// replaces the result of an earlier attempt.
	CopyRows(ctx context.Context, from, to string, shard Shard) error
	// Clear removes all rows, whatever the shape. The table keeps its views, grants and indexes.
	Clear(ctx context.Context, table string) error
	// Sweep removes stale rows, or retires them as the sink's shape says. Other tasks may write newer rows meanwhile.
	Sweep(ctx context.Context, table string, rows Stale) error
	// Count counts the rows that Sweep would remove or retire. key names the columns of the examples,
	// and is empty if none are needed.
	Count(ctx context.Context, table string, rows Stale, key []string) (Tally, error)
}

// exampleKeys is the usual number of keys in a Tally.
const exampleKeys = 3

// Tally is a number of rows, with the keys of some as text.
type Tally struct {
	Rows int64
	Keys [][]string
}

// ErrNoRow is the error of a sample that the sink cannot read as a row.
var ErrNoRow = errors.New("the event's sample is not a row after the transforms")

// ReadSample returns the row of a sample record.
func ReadSample(events *tables.Reader, sample *record.Record) (*record.ChangeEvent, error) {
	c, err := events.Read(sample)
	if c == nil && err == nil {
		err = ErrNoRow
	}
	return c, err
}

// Default returns the value that older rows have got in an added column, as text or bytes. It is null if there is none.
func Default(c *record.Column) record.Datum {
	switch {
	case !c.Added || !c.HasDefault:
		return record.Null()
	case c.Family == record.FamilyBinary || c.Family == record.FamilyVarbinary || c.Family == record.FamilyBlob:
		return record.Bytes([]byte(c.Default))
	}
	return record.Text([]byte(c.Default))
}

// Copy describes a table of the target.
type Copy struct {
	Exists, HasRows bool
	Columns         []string
	// Own is true if the sink has created the table. Only targets whose server also creates tables set it.
	Own bool
	// Designed is true if a user has designed the table. The follower does not convert such a table when it adopts it.
	Designed bool
	// Keyless is true if a table of a target with SideTables has no primary key.
	Keyless bool
	// Shared says why the table may have rows that the follower's states do not show, or is empty.
	Shared string
}

// Conversion is a change of column types, of the key, or of both.
type Conversion struct {
	// Table has the new types and key. The target may lack some of its columns.
	Table *record.Table
	// Columns are the indexes in Table.Columns of the changed types.
	Columns []int
	Rekey   bool
	// Adopted is true if the table is older than the connector, so that the changes are only suspected. The target then
	// leaves a table alone that a user has designed.
	Adopted bool
	// Lossless forbids a change that loses a value or gives the table another key. The target then only reports the loss.
	Lossless bool
	// Irreplaceable is true if no reload is sure to bring lost values back.
	Irreplaceable bool
}

// Shard selects the rows that have Value in Column. The zero value selects all rows.
type Shard struct{ Column, Value string }

// Stale selects the rows of a shard whose stamp is null or less than Stamp. With Stamp 0 it selects the whole shard.
type Stale struct {
	Shard
	Stamp int64
	// TimeUS is when the rows have ended, for shapes that keep them.
	TimeUS int64
	// Except names a table of an Archive whose keys are not stale, unless it is empty.
	Except string
	// If the field Only names such a table, no other keys than its own are stale.
	Only string
	// Examples is the largest number of keys that Count returns, unless it is 0.
	Examples int
}

// ExampleKeys returns the largest number of keys in the Tally of these rows.
func (s Stale) ExampleKeys() int { return cmp.Or(s.Examples, exampleKeys) }
