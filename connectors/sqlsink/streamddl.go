package sqlsink

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"slices"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/connectors"
)

// PostgreSQL applies an event in one transaction. MySQL commits each DDL statement, so there the sink commits its
// copies before each statement, with the offset of the event itself. A new task gets the event again and continues.

// lockWaitSeconds bounds the wait of DDL for other sessions, whose later statements queue up behind it.
const lockWaitSeconds = "20"

// define runs DDL that only adds, and so can be repeated at any time. It returns the driver's error.
func (t *task) define(ctx context.Context, statement string) error {
	s := t.stream
	if s == nil || s.tx == nil || t.postgres() {
		return t.db.define(ctx, statement)
	}
	if s.inEvent {
		if err := s.checkpoint(ctx); err != nil {
			return err
		}
		return t.db.define(ctx, statement)
	}
	s.rollback()
	s.interrupted = true
	return t.db.define(ctx, statement)
}

// defineWithin runs DDL in the open transaction, which can continue if the server refuses the statement.
func (p *pgDatabase) defineWithin(ctx context.Context, statement string) error {
	p.altered = true
	// The server parses all statements of a request first, so a syntax error would prevent the savepoint.
	if _, err := p.conn.Exec(ctx, "SAVEPOINT ddl; SET LOCAL lock_timeout='"+lockWaitSeconds+"s'"); err != nil {
		return err
	}
	_, err := p.conn.Exec(ctx, statement+"; RELEASE SAVEPOINT ddl")
	if err != nil {
		if _, undo := p.conn.Exec(ctx, "ROLLBACK TO SAVEPOINT ddl; RELEASE SAVEPOINT ddl"); undo != nil {
			return undo
		}
	}
	return err
}

// alter runs DDL that an old task must not run. The transaction can continue after an error of the server.
func (s *stream) alter(ctx context.Context, table, statement string) error {
	s.tc.Logger.Info("the sink changes a table", "statement", statement)
	delete(s.tables, table)
	m, ok := s.db.(*mysqlDatabase)
	if !ok {
		return s.failed("change table "+table, s.db.define(ctx, statement))
	}
	if err := s.lockDDL(ctx); err != nil {
		return err
	}
	if err := s.checkpoint(ctx); err != nil {
		return err
	}
	_, err := m.ddl.ExecContext(ctx, statement)
	return s.failed("change table "+table, err)
}

func (s *stream) alterTable(ctx context.Context, table, clauses string) error {
	return s.alter(ctx, table, "ALTER TABLE "+s.dialect.quote(table)+" "+clauses)
}

func (s *stream) drop(ctx context.Context, table string) error {
	return s.alter(ctx, table, "DROP TABLE IF EXISTS "+s.dialect.quote(table))
}

// lockDDL opens MySQL's session for DDL. Its lock makes a new task wait for a statement of a killed one, which the
// server still runs.
func (s *stream) lockDDL(ctx context.Context) error {
	m, ok := s.db.(*mysqlDatabase)
	if !ok || m.ddl != nil {
		return nil
	}
	var err error
	if m.ddl, err = m.db.Conn(ctx); err != nil {
		return s.failure("connect", err)
	}
	var locked sql.NullBool
	name := "millrace_" + shortHash(m.conf.DBName, s.tc.Connector)
	if err := m.ddl.QueryRowContext(ctx, "SELECT GET_LOCK(?,"+lockWaitSeconds+")", name).Scan(&locked); err != nil {
		return s.failure("lock", err)
	}
	if !locked.Bool {
		return connectors.Retriable(errors.New("the database still runs a schema change of an earlier task"))
	}
	return nil
}

// unlockDDL ends the session for DDL, and with it the lock.
func (s *stream) unlockDDL() {
	if m, ok := s.db.(*mysqlDatabase); ok && m.ddl != nil {
		_ = m.ddl.Raw(func(any) error { return driver.ErrBadConn })
		m.ddl = nil
	}
}

// defineInSchema is define for a statement that needs the schema of a table. It creates a missing one.
func (t *task) defineInSchema(ctx context.Context, table, statement string) error {
	err := t.define(ctx, statement)
	if schema, _ := splitName(table); schema != "" && t.policy.Create && hasCode(err, "3F000") {
		if err = t.define(ctx, "CREATE SCHEMA IF NOT EXISTS "+t.dialect.column(schema)); err == nil {
			err = t.define(ctx, statement)
		}
	}
	return err
}

// renameTable does nothing if from is missing, so it can be repeated.
func (s *stream) renameTable(ctx context.Context, from, to string) error {
	if err := s.lockDDL(ctx); err != nil {
		return err
	}
	delete(s.tables, to)
	if tgt, err := s.readTarget(ctx, from); tgt == nil {
		return err
	}
	if !s.postgres() {
		return s.alterTable(ctx, from, "RENAME TO "+s.dialect.quote(to))
	}
	oldSchema, _ := splitName(from)
	schema, table := splitName(to)
	if schema != oldSchema {
		return s.moveToSchema(ctx, from, schema, table)
	}
	return s.alterTable(ctx, from, "RENAME TO "+s.dialect.column(table))
}

// moveToSchema uses a temporary name, as each schema may have another table with one of the two names.
func (s *stream) moveToSchema(ctx context.Context, from, schema, table string) error {
	rows, err := s.query(ctx, from, "SELECT coalesce(nullif(?, ''), current_schema()), coalesce((SELECT "+
		"indexrelid::regclass::text FROM pg_index WHERE indisprimary AND indrelid=to_regclass(?)), '')",
		schema, s.dialect.quote(from))
	if err != nil {
		return err
	}
	oldSchema, _ := splitName(from)
	schema, temporary := rows[0][0], "millrace_"+shortHash(from, table, s.eventID)
	q, moved := s.dialect.quote, joinName(schema, temporary)
	statement := "ALTER TABLE " + q(from) + " RENAME TO " + temporary +
		"; ALTER TABLE " + q(joinName(oldSchema, temporary)) + " SET SCHEMA " + s.dialect.column(schema) +
		"; ALTER TABLE " + q(moved) + " RENAME TO " + s.dialect.column(table)
	if index := rows[0][1]; index != "" {
		statement = "ALTER INDEX " + index + " RENAME TO " + temporary + "_pkey; " + statement
	}
	delete(s.tables, from)
	return s.failed("rename table "+from, s.defineInSchema(ctx, moved, statement))
}

// hasCode reports whether PostgreSQL has answered with one of these codes.
func hasCode(err error, codes ...string) bool {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	return ok && slices.Contains(codes, pe.Code)
}

// hasNumber reports whether MySQL has answered with one of these numbers.
func hasNumber(err error, numbers ...uint16) bool {
	me, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && slices.Contains(numbers, me.Number)
}
