package mysql

import (
	"context"
	"database/sql/driver"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// pipelineBytes bounds the values of a table in a pipeline. Escapes can double their size.
const pipelineBytes = AheadBytes / 3

var (
	_ sqldb.Pipeliner      = (*mysqlTransaction)(nil)
	_ sqldb.SmallCommitter = (*mysqlDatabase)(nil)
)

// Pipelines implements sqldb.Pipeliner.
func (m *mysqlTransaction) Pipelines(tgt *sqldb.Table, list []sqldb.Change) bool {
	if !m.db.runsScripts || len(list) >= sqldb.PipelineRows || sqldb.ValueBytes(list) >= pipelineBytes {
		return false
	}
	return len(list) < sqldb.LoadLeast || !m.bulk.Allows(tgt.Name)
}

// SendPipeline implements sqldb.Pipeliner.
func (m *mysqlTransaction) SendPipeline(ctx context.Context, list []sqldb.TableChanges) (complete bool, err error) {
	p := pipeline{db: m.db}
	if !p.addTables(list) {
		return false, nil
	}
	return p.send(ctx, m.tx)
}

// pipeline collects the statements of a script.
type pipeline struct {
	db         *mysqlDatabase
	statements []string
	// updates has the indexes of the statements that must find a row.
	updates []int
}

// addTables adds the statements for some changes. It reports whether all values have a literal.
func (p *pipeline) addTables(list []sqldb.TableChanges) bool {
	for _, one := range list {
		for _, changes := range [][]sqldb.Change{one.Deletes, one.Rows} {
			for len(changes) > 0 {
				n, most := 1, min(len(changes), p.db.keys.StatementRows)
				for n < most && !changes[0].Partial && changes[n].Joins(changes[0]) {
					n++
				}
				if !p.add(one.Table, changes[:n]) {
					return false
				}
				changes = changes[n:]
			}
		}
	}
	return true
}

// add adds the statement for deletes, whole rows or one partial row.
func (p *pipeline) add(tgt *sqldb.Table, list []sqldb.Change) bool {
	var text string
	switch first := list[0]; {
	case first.Row == nil:
		text = deleteText(tgt, list)
	case first.Partial:
		text = updateText(tgt, first)
		p.updates = append(p.updates, len(p.statements))
	case len(first.Shape.Keys) == 0:
		text = insertText(sqldb.DoInsert, tgt, list)
	default:
		text = insertText(sqldb.DoUpsert, tgt, list)
	}
	p.statements = append(p.statements, text)
	return text != ""
}

// send runs the statements, and reports whether each update has found its row.
func (p *pipeline) send(ctx context.Context, on execer) (complete bool, err error) {
	found, err := p.db.runScript(ctx, on, p.statements)
	if err != nil {
		return false, err
	}
	return !slices.ContainsFunc(p.updates, func(at int) bool { return found[at] == 0 }), nil
}

// insertText, updateText and deleteText return "" if a value is invalid, or too large for a script.
func insertText(do sqldb.Action, tgt *sqldb.Table, list []sqldb.Change) string {
	values := valuesText(list)
	if values == nil {
		return ""
	}
	head, tail := insertAround(do, tgt, list[0].Shape)
	return head + string(values) + tail
}

func updateText(tgt *sqldb.Table, c sqldb.Change) string {
	fields := c.Shape.Rest()
	if len(fields) == 0 {
		fields = c.Shape.Keys
	}
	var b literalWriter
	b.WriteString("UPDATE " + dialect{}.Quote(tgt.Name) + " SET ")
	for i, f := range fields {
		b.separate(i, ",")
		b.WriteString(dialect{}.Column(f.To.Name) + "=" + b.literal(f, c.Row))
	}
	b.whereKey(c.Shape.Keys, c.Row)
	return b.text()
}

func deleteText(tgt *sqldb.Table, list []sqldb.Change) string {
	var b literalWriter
	d := dialect{}
	b.WriteString("DELETE FROM " + d.Quote(tgt.Name))
	if len(list) == 1 { // MariaDB uses no index for an IN with one key of several columns
		b.whereKey(list[0].Shape.Fields, list[0].Key)
		return b.text()
	}
	b.WriteString(" WHERE (" + sqldb.Names(d.Column, list[0].Shape.Fields, ",", "%s") + ") IN ((")
	for n, c := range list {
		b.separate(n, "),(")
		for i, f := range c.Shape.Fields {
			b.separate(i, ",")
			b.WriteString(d.Comparable(f, b.literal(f, c.Key)))
		}
	}
	b.WriteString("))")
	return b.text()
}

// literalWriter builds a statement with values, and notes if one has no literal.
type literalWriter struct {
	strings.Builder
	invalid bool
}

func (b *literalWriter) separate(index int, separator string) {
	if index > 0 {
		b.WriteString(separator)
	}
}

func (b *literalWriter) literal(f sqldb.Field, row record.Row) string {
	if b.Len()+len(row[f.At].B) > AheadBytes {
		b.invalid = true
		return ""
	}
	text, err := dialect{}.Literal(f, row[f.At], false)
	b.invalid = b.invalid || err != nil || text == ""
	return text
}

func (b *literalWriter) whereKey(keys []sqldb.Field, row record.Row) {
	b.WriteString(" WHERE ")
	for i, f := range keys {
		b.separate(i, " AND ")
		b.WriteString(dialect{}.Column(f.To.Name) + "=" + dialect{}.Comparable(f, b.literal(f, row)))
	}
}

func (b *literalWriter) text() string {
	if b.invalid || b.Len() > AheadBytes {
		return ""
	}
	return b.String()
}

// storeText returns the update of an offset. It finds no row if the task is fenced, or if the
// database has lost commits.
func storeText(o sqldb.Claim, next int64) string {
	d := dialect{}
	return fmt.Sprintf("UPDATE %s SET next_offset=%d, epoch=%d WHERE connector=%s AND topic=%s AND kpartition=%d "+
		"AND epoch<=%[3]d AND next_offset>=%[7]d", d.Quote(o.Table), next, o.Epoch, d.TextLiteral(o.Connector),
		d.TextLiteral(o.Partition.Topic), o.Partition.Partition, o.Next)
}

// Store implements sqldb.Transaction.
func (m *mysqlTransaction) Store(ctx context.Context, o sqldb.Claim, next int64) (bool, error) {
	refused, err := m.StoreAll(ctx, []sqldb.Offset{{Claim: o, Next: next}})
	return err == nil && refused < 0, err
}

// StoreAll implements sqldb.Transaction.
func (m *mysqlTransaction) StoreAll(ctx context.Context, offsets []sqldb.Offset) (refused int, err error) {
	statements := make([]string, len(offsets))
	for i, o := range offsets {
		statements[i] = storeText(o.Claim, o.Next)
	}
	found, err := m.db.runScript(ctx, m.tx, statements)
	return slices.IndexFunc(found, func(n int64) bool { return n != 1 }), err
}

const (
	// shortenLockWaits precedes a small batch, and restoreLockWaits follows it. The sink retries a
	// failed batch in a regular transaction, which waits longer and reports the locked table.
	shortenLockWaits = "SET @millrace_table_wait=@@lock_wait_timeout, @millrace_row_wait=@@innodb_lock_wait_timeout, " +
		"lock_wait_timeout=1, innodb_lock_wait_timeout=1"
	restoreLockWaits = "SET lock_wait_timeout=@millrace_table_wait, innodb_lock_wait_timeout=@millrace_row_wait"
	// requireRow ends a script with an error unless the statement before it has found one row. A
	// rollback would not undo a fenced task's writes to a table without transactions (I1).
	requireRow = "SET @millrace_check=" + beyond + "+(ROW_COUNT()<>1)"
)

// CommitSmall implements sqldb.SmallCommitter with two round trips instead of four.
func (m *mysqlDatabase) CommitSmall(ctx context.Context, batch sqldb.SmallBatch) (bool, error) {
	p := pipeline{db: m, statements: []string{
		shortenLockWaits, "START TRANSACTION", storeText(batch.Claim, batch.Next), requireRow,
	}}
	if !m.runsScripts || m.outdated.Load() || !p.addTables(batch.Tables) {
		return false, nil
	}
	conn, err := m.db.Conn(ctx)
	if err != nil {
		return false, nil // Begin connects again, and explains the error
	}
	defer conn.Close()
	complete, _ := p.send(ctx, conn)
	end := "ROLLBACK"
	if complete {
		end = "COMMIT"
	}
	if _, err = m.runScript(ctx, conn, []string{end, restoreLockWaits}); err != nil {
		_ = conn.Raw(func(any) error { return driver.ErrBadConn }) // nobody may continue this session
	}
	if !complete {
		return false, nil
	}
	return err == nil, err
}
