package auditsink

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/connectors"
)

// row is an entry for a table.
type row struct {
	tp   connectors.TopicPartition
	n    int64
	line []byte
	// record is as in batch.records.
	record int
}

// statementsOf divides entries into the rows of INSERT statements.
func statementsOf(list []batch) (statements [][]row) {
	size := 0
	for _, b := range list {
		for i, line := range b.lines {
			last := len(statements) - 1
			if last < 0 || len(statements[last]) == rowsAtOnce || size+len(line) > bytesAtOnce {
				statements, last, size = append(statements, nil), last+1, 0
			}
			statements[last] = append(statements[last], row{b.tp, b.first + int64(i), line, b.records[i]})
			size += len(line)
		}
	}
	return statements
}

// append implements store, in one transaction. An entry whose number is taken belongs to an older
// owner, or its response was lost.
func (t *table) append(ctx context.Context, list []batch) error {
	tx, err := t.db.BeginTx(ctx, nil)
	if err != nil {
		return t.explain(err)
	}
	defer func() { _ = tx.Rollback() }()
	for _, rows := range statementsOf(list) {
		if err := t.insert(ctx, tx, rows); rejectsContent(err) {
			_ = tx.Rollback()
			return t.blame(ctx, rows, err)
		} else if err != nil {
			return t.explain(err)
		}
	}
	return t.explain(tx.Commit())
}

func (t *table) insert(ctx context.Context, tx *sql.Tx, rows []row) error {
	if err := t.checkPacket(ctx, tx, rows[0].line); err != nil { // a large entry has its own statement
		return err
	}
	tuples, values := make([]string, len(rows)), make([]any, 0, 4*len(rows))
	for i, r := range rows {
		tuples[i] = "(" + t.args(4, len(values)) + ")"
		values = append(values, r.tp.Topic, r.tp.Partition, r.n, string(r.line))
	}
	const columns = " (topic, kpartition, n, entry) VALUES "
	_, err := tx.ExecContext(ctx, "INSERT INTO "+t.name+columns+strings.Join(tuples, ","), values...)
	return err
}

var errTooLarge = errors.New("the entry is too large")

// checkPacket refuses an entry at which MySQL would close the connection, as in an outage.
func (t *table) checkPacket(ctx context.Context, tx *sql.Tx, line []byte) error {
	const frameBytes = 512
	size, limit := len(line)+frameBytes, 0
	if t.postgres || size <= bytesAtOnce {
		return nil
	}
	if err := tx.QueryRowContext(ctx, "SELECT @@max_allowed_packet").Scan(&limit); err != nil || size <= limit {
		return err
	}
	return fmt.Errorf("%w: raise the server's max_allowed_packet from %d to more than %d", errTooLarge, limit, size)
}

// blame finds the first rejected row of a statement that has failed with cause. It stores nothing.
func (t *table) blame(ctx context.Context, rows []row, cause error) error {
	// A session keeps its max_allowed_packet, so the retry needs a new connection.
	t.db.SetMaxIdleConns(0)
	defer t.db.SetMaxIdleConns(connectionsMax)
	tx, err := t.db.BeginTx(ctx, nil)
	if err != nil {
		return t.explain(err)
	}
	defer func() { _ = tx.Rollback() }()
	for i, r := range rows {
		if err := t.insert(ctx, tx, rows[i:i+1]); rejectsContent(err) && r.record != noRecord {
			return &connectors.RecordError{Index: r.record, Err: fmt.Errorf("%s: %w", t.where, err)}
		} else if err != nil {
			return t.explain(err)
		}
	}
	return connectors.Retriable(t.explain(cause)) // the cause has just been removed
}

// mysqlContentErrors are about the size or the characters of a value, a check, or a trigger's signal.
var mysqlContentErrors = []uint16{1048, 1118, 1264, 1292, 1366, 1406, 1452, 1644, 3140, 3141, 3819, 3988, 4025}

// rejectsContent reports whether the database may accept other entries than the ones that have failed.
func rejectsContent(err error) bool {
	if my, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return slices.Contains(mysqlContentErrors, my.Number)
	}
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		const numberTaken = "23505"
		return slices.Contains([]string{"22", "23", "54", "P0"}, pg.Code[:2]) && pg.Code != numberTaken
	}
	return errors.Is(err, errTooLarge)
}
