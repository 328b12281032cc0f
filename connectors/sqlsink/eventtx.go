package sqlsink

import (
	"context"
	"database/sql"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
)

// eventTx is the transaction of a table event. It sees what others commit meanwhile. Statements have ? for arguments,
// behind all names.
type eventTx interface {
	transaction
	exec(ctx context.Context, statement string, args ...any) error
	// count runs a statement, and returns the number of rows that it has found.
	count(ctx context.Context, statement string) (int64, error)
	// query returns rows of texts that are not null.
	query(ctx context.Context, statement string, args ...any) ([][]string, error)
	// alter changes a table's definition, and keeps the transaction open. In MySQL, a rollback does not undo it.
	alter(ctx context.Context, statement string) error
	// copyColumns creates an empty table whose primary key has the types and collations of columns of another table.
	copyColumns(ctx context.Context, name, from, columns string) error
}

// beginEvent begins a transaction, which end rolls back unless it is committed. slow allows a statement that reads a
// whole table.
func (t *task) beginEvent(ctx context.Context, slow bool) (tx eventTx, end func(), err error) {
	db := t.db
	if m, mysql := t.parallel.connector.(mysqlConnector); mysql && slow && t.cannotReload() == "" {
		m.conf = m.conf.Clone()
		m.conf.ReadTimeout = 0 // task.hang.timeout.ms still applies
		if db, err = m.connect(ctx); err != nil {
			return nil, nil, err
		}
	}
	open, err := db.beginSlice(ctx)
	end = func() {
		if open != nil {
			open.rollback()
		}
		if db != t.db {
			_ = db.close()
		}
	}
	if err != nil {
		end()
		return nil, nil, err
	}
	return open.(eventTx), end, nil
}

func (m *mysqlTransaction) exec(ctx context.Context, statement string, args ...any) error {
	_, err := m.tx.ExecContext(ctx, statement, args...)
	return err
}

func (m *mysqlTransaction) query(ctx context.Context, statement string, args ...any) ([][]string, error) {
	return scanTexts(m.tx.QueryContext(ctx, statement, args...))
}

func (m *mysqlDatabase) texts(ctx context.Context, statement string, args ...any) ([][]string, error) {
	return scanTexts(m.db.QueryContext(ctx, statement, args...))
}

func (m *mysqlTransaction) count(ctx context.Context, statement string) (int64, error) {
	result, err := m.tx.ExecContext(ctx, statement)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

func scanTexts(rows *sql.Rows, err error) (out [][]string, _ error) {
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	names, err := rows.Columns()
	if err != nil {
		return nil, err
	}
	for rows.Next() {
		row := make([]string, len(names))
		if err := rows.Scan(pointers(row)...); err != nil {
			return nil, err
		}
		out = append(out, row)
	}
	return out, rows.Err()
}

// alter uses the pool's other connection, because DDL commits the transaction of its own.
func (m *mysqlTransaction) alter(ctx context.Context, statement string) error {
	_, err := m.db.db.ExecContext(ctx, statement)
	return err
}

func (m *mysqlTransaction) copyColumns(ctx context.Context, name, from, columns string) error {
	q := mysqlDialect{}.quote
	return m.alter(ctx, "CREATE TABLE IF NOT EXISTS "+q(name)+" (PRIMARY KEY ("+columns+")) ENGINE=InnoDB SELECT "+
		columns+" FROM "+q(from)+" LIMIT 0")
}

// numbered replaces the last n question marks by PostgreSQL's parameters. Earlier ones belong to names.
func numbered(statement string, n int) string {
	for ; n > 0; n-- {
		at := strings.LastIndexByte(statement, '?')
		statement = statement[:at] + "$" + strconv.Itoa(n) + statement[at+1:]
	}
	return statement
}

func (t *pgTransaction) exec(ctx context.Context, statement string, args ...any) error {
	_, err := t.tx.Exec(ctx, numbered(statement, len(args)), args...)
	return err
}

func (t *pgTransaction) query(ctx context.Context, statement string, args ...any) ([][]string, error) {
	return t.p.texts(ctx, statement, args...)
}

func (t *pgTransaction) count(ctx context.Context, statement string) (int64, error) {
	tag, err := t.tx.Exec(ctx, statement)
	return tag.RowsAffected(), err
}

func (p *pgDatabase) texts(ctx context.Context, statement string, args ...any) ([][]string, error) {
	if err := p.ensure(ctx); err != nil {
		return nil, err
	}
	defer p.rest()
	if statement = numbered(statement, len(args)); len(args) == 0 {
		args = []any{pgx.QueryExecModeExec} // a statement with literals does not come again
	}
	rows, err := p.conn.Query(ctx, statement, args...)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(r pgx.CollectableRow) ([]string, error) {
		row := make([]string, len(r.FieldDescriptions()))
		return row, r.Scan(pointers(row)...)
	})
}

func (t *pgTransaction) alter(ctx context.Context, statement string) error {
	return t.exec(ctx, statement)
}

func (t *pgTransaction) copyColumns(ctx context.Context, name, from, columns string) error {
	q := pgDialect{}.quote
	return t.alter(ctx, "DROP TABLE IF EXISTS "+q(name)+"; CREATE TABLE "+q(name)+" AS SELECT "+columns+" FROM "+q(from)+
		" WITH NO DATA; ALTER TABLE "+q(name)+" ADD PRIMARY KEY ("+columns+")")
}

func pointers(row []string) []any {
	out := make([]any, len(row))
	for i := range row {
		out[i] = &row[i]
	}
	return out
}
