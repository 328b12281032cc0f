package postgres

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// beginSmall opens the transaction of a small batch. Its lock timeout is short, because the sink
// retries a failed batch in a regular transaction, which waits longer and reports the locked table.
var beginSmall = []string{"BEGIN ISOLATION LEVEL READ COMMITTED", "SET LOCAL lock_timeout='50ms'"}

// CommitSmall implements sqldb.SmallCommitter with two round trips instead of four.
func (p *pgDatabase) CommitSmall(ctx context.Context, batch sqldb.SmallBatch) (bool, error) {
	needsCopy := func(t sqldb.TableChanges) bool {
		return !fitsPipeline(t.Table, t.Rows) || !fitsPipeline(t.Table, t.Deletes)
	}
	isReady := !slices.ContainsFunc(batch.Tables, needsCopy) && p.isConnected(ctx)
	if !isReady {
		return false, nil
	}
	defer p.rest()
	if p.writeSmall(ctx, batch) {
		_, err := p.conn.Exec(ctx, p.smallCommitQuery())
		return err == nil, err
	}
	if p.conn.PgConn().TxStatus() == 'I' {
		return false, nil
	}
	if _, err := p.conn.Exec(ctx, "rollback"); err != nil {
		_ = p.conn.Close(ctx) // the general way must not continue this transaction
	}
	return false, nil
}

// smallCommitQuery gives deferred foreign keys the usual time for their locks, because a failed
// commit restarts the task.
func (p *pgDatabase) smallCommitQuery() string {
	if p.ChecksForeignKeys() {
		return streamLockTimeout + "; commit"
	}
	return "commit"
}

// isConnected is ensure without a new attempt after a lost connection, which Begin makes and explains.
func (p *pgDatabase) isConnected(ctx context.Context) bool {
	p.wake()
	return p.conn != nil && !p.conn.IsClosed() && p.ensure(ctx) == nil
}

// writeSmall begins a transaction, and reports whether it has written the offset and all changes.
func (p *pgDatabase) writeSmall(ctx context.Context, batch sqldb.SmallBatch) bool {
	b := &pipeline{db: p}
	for _, statement := range beginSmall {
		b.add(statement, nil, nil)
	}
	if p.markTransaction != "" {
		b.add(p.markTransaction, nil, nil)
	}
	b.addOffset(sqldb.Offset{Claim: batch.Claim, Next: batch.Next})
	complete, _ := b.send(ctx, batch.Tables) // I1: the update of a fenced task finds no row
	return complete
}
