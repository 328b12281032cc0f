package sqldb

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/connectors"
)

// Transaction is one that is open. After Commit, Rollback does nothing.
type Transaction interface {
	// Store keeps a partition's next offset, unless the partition was claimed by a later epoch: false.
	Store(ctx context.Context, o Claim, next int64) (bool, error)
	// StoreAll is Store for several offsets in their order, in one round trip. It returns the index of
	// the first one that it has not stored, or -1.
	StoreAll(ctx context.Context, offsets []Offset) (refused int, err error)
	// Apply does one thing to the rows of all changes, with one statement. When that fails, the
	// transaction is as before. It returns how many rows it found or wrote; -1: it can't tell.
	Apply(ctx context.Context, do Action, tgt *Table, s *Shape, list []Change) (int64, error)
	// Truncate empties a table, and calls moved when a part of that is done. After an error that is
	// judged refused, the transaction can go on.
	Truncate(ctx context.Context, tgt *Table, moved func()) error
	// DeleteEqual deletes one equal row for each change from a table without a key, and returns their
	// number. insert writes rows to another table, and leaves out those that the server refuses.
	DeleteEqual(ctx context.Context, tgt *Table, list []Change, insert func(*Table, []Change) error) (int64, error)
	Commit(ctx context.Context) error
	Rollback()
	Statements
}

// Statements runs SQL in a transaction. Statements have ? for arguments, behind all names.
type Statements interface {
	Exec(ctx context.Context, statement string, args ...any) error
	// ExecAll runs statements in order, in one round trip if the server allows it, and returns the
	// number of rows that each has found. They consist of fixed text, quoted names and literals.
	ExecAll(ctx context.Context, list []string) ([]int64, error)
	// Count runs a statement, and returns the number of rows that it has found.
	Count(ctx context.Context, statement string) (int64, error)
	// Query returns rows of texts that are not null.
	Query(ctx context.Context, statement string, args ...any) ([][]string, error)
	// Savepoint returns the function that keeps or undoes the later statements.
	Savepoint(ctx context.Context) (end func(keep bool) error, err error)
}

// Pipeliner is a transaction that can write few changes of many tables in one round trip.
type Pipeliner interface {
	// Pipelines reports whether a table's changes suit SendPipeline.
	Pipelines(tgt *Table, list []Change) bool
	// SendPipeline reports whether all changes were written.
	SendPipeline(ctx context.Context, list []TableChanges) (complete bool, err error)
}

// TableChanges are the deletes and the upserts of one table.
type TableChanges struct {
	Table         *Table
	Deletes, Rows []Change
	// MissedDelete is set by SendPipeline if a delete has found no row.
	MissedDelete bool
}

// Loader is a transaction with a bulk load, which does not suit all tables and rows.
type Loader interface {
	// Load returns the number of rows that it has written, also with an error of the type Unloaded.
	// Any other error ends the transaction.
	Load(ctx context.Context, tgt *Table, list []Change, replace bool) (int, error)
}

// LoadLeast is the number of rows from which on a bulk load is worth its checks.
const LoadLeast = 500

// Unloaded is the reason why INSERT must write some rows. The transaction can go on.
type Unloaded string

func (u Unloaded) Error() string { return string(u) }

// LoadRejected means that the server has rejected a bulk load, and that the transaction has ended.
// INSERT may still succeed, or find the invalid row. It omits the server's text, which may show a value.
type LoadRejected struct{ Number uint16 }

func (r LoadRejected) Error() string {
	return fmt.Sprintf("the server has rejected LOAD DATA with error %d", r.Number)
}

// Expecter is a transaction that can prepare a statement while the server works on the one before.
type Expecter interface {
	// Expect announces the apply after the next one. It does not block, and the list is in use until the transaction ends.
	Expect(do Action, list []Change)
}

// Claim names an offset: whose, and of which topic partition.
type Claim struct {
	Table, Connector string
	Partition        connectors.TopicPartition
	Epoch, Void      uint64
	// Next is the offset that the database had last, as far as the task knows.
	Next int64
}

// Held is the row of an offset after a claim.
type Held struct {
	Next  int64
	Epoch uint64
}

// Offset is a claim with the offset to store.
type Offset struct {
	Claim Claim
	Next  int64
}

// Action is the kind of statement that writes rows.
type Action uint8

// The actions.
const (
	DoUpsert Action = iota
	DoInsert
	DoUpdate
	DoDelete
)

func (a Action) String() string {
	return [...]string{"write to", "insert into", "update", "delete from"}[a]
}
