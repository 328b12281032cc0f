package sqlsink

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/millrace/millrace/connectors/internal/tables"
)

// define implements database. In tables that it makes text compares by its bytes, as keys do in Kafka. To utf8mb4_bin "a" and "a " are one, so it is for servers that have nothing better.
func (m *mysqlDatabase) define(ctx context.Context, statement string) error {
	if strings.HasPrefix(statement, "CREATE TABLE") {
		collation, err := m.binaryCollation(ctx)
		if err != nil {
			return err
		}
		statement += " COLLATE=" + collation
	}
	for attempt := 1; ; attempt++ {
		_, err := m.db.ExecContext(ctx, statement)
		me, ok := errors.AsType[*mysql.MySQLError](err)
		switch {
		case ok && me.Number == 1060: // the column is there
			return nil
		case ok && me.Number == 1213 && attempt < 5: // a deadlock with a task that creates the same table
		default:
			return err
		}
	}
}

func (m *mysqlDatabase) binaryCollation(ctx context.Context) (_ string, err error) {
	if m.collation == "" {
		err = m.db.QueryRowContext(ctx, "SELECT COALESCE(MAX(collation_name),'utf8mb4_bin') FROM "+
			"information_schema.collations WHERE collation_name IN ('utf8mb4_0900_bin','utf8mb4_nopad_bin')").Scan(&m.collation)
	}
	return m.collation, err
}

// hasNumber reports whether MySQL has answered with one of these numbers.
func hasNumber(err error, numbers ...uint16) bool {
	me, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && slices.Contains(numbers, me.Number)
}

func (m *mysqlDatabase) widen(ctx context.Context, _, _, statement string) error {
	return m.define(ctx, statement)
}

// lock opens the session for DDL, which holds a named lock until it ends.
func (m *mysqlDatabase) lock(ctx context.Context, name string) (_ bool, err error) {
	if m.ddl != nil {
		return true, nil
	}
	if m.ddl, err = m.db.Conn(ctx); err != nil {
		return false, err
	}
	var locked sql.NullBool
	name = "millrace_" + shortHash(m.conf.DBName, name)
	if err = m.ddl.QueryRowContext(ctx, "SELECT GET_LOCK(?,"+lockWaitSeconds+")", name).Scan(&locked); !locked.Bool {
		m.unlock()
	}
	return locked.Bool, err
}

func (m *mysqlDatabase) unlock() {
	if m.ddl != nil {
		_ = m.ddl.Raw(func(any) error { return driver.ErrBadConn })
		m.ddl = nil
	}
}

// alter never uses the session of an open transaction, which the statement would commit.
func (m *mysqlDatabase) alter(ctx context.Context, statement string) (err error) {
	if m.ddl != nil {
		_, err = m.ddl.ExecContext(ctx, statement)
	} else {
		_, err = m.db.ExecContext(ctx, statement)
	}
	return err
}

func (*mysqlDatabase) afterFailure() bool { return false }

func (m *mysqlDatabase) createAs(ctx context.Context, table, query string) error {
	collation, err := m.binaryCollation(ctx)
	if err != nil {
		return err
	}
	return m.alter(ctx, "CREATE TABLE "+mysqlDialect{}.quote(table)+" ENGINE=InnoDB COLLATE="+collation+" AS "+query)
}

func (m *mysqlDatabase) renameTable(ctx context.Context, from, to string) error {
	q := mysqlDialect{}.quote
	return m.alter(ctx, "ALTER TABLE "+q(from)+" RENAME TO "+q(to))
}

func (m *mysqlDatabase) convertColumn(ctx context.Context, table string, c *column, typ string) error {
	q, attributes, want := mysqlDialect{}.quote, " NULL", tables.ParseType(typ)
	if want.Base == "enum" && slices.Contains(c.typ.Members, "") && !slices.Contains(want.Members, "") {
		typ = withEmptyMember(typ) // rows may have the source's error value
	}
	switch {
	case !c.special && want.Base == c.typ.Base && want.N > c.typ.N:
		attributes = c.attributes
	case c.key:
		attributes = " NOT NULL"
	}
	alter, clauses := "ALTER TABLE "+q(table)+" ", "MODIFY "+q(c.name)+" "+typ+attributes
	err := m.alter(ctx, alter+clauses)
	if !hasNumber(err, 1170, 1071, 1283, 3152) { // an index cannot have the new type
		return err
	}
	indexes, err := m.texts(ctx, "SELECT DISTINCT CONCAT(index_name) "+ofIndexes+" AND index_name<>'PRIMARY' AND "+
		"column_name=?", table, c.name)
	if err != nil {
		return err
	}
	for _, index := range indexes {
		clauses = "DROP INDEX " + q(index[0]) + ", " + clauses
	}
	return m.alter(ctx, alter+clauses)
}

func (*mysqlDatabase) dropKeyClauses(_ context.Context, tgt *target) (string, error) {
	clauses := []string{"DROP PRIMARY KEY"}
	for _, c := range tgt.read {
		if c.key && c.special && c.kind == "whole" { // AUTO_INCREMENT needs a key
			clauses = append(clauses, "MODIFY "+mysqlDialect{}.column(c.name)+" "+c.text+" NOT NULL")
		}
	}
	return strings.Join(clauses, ", "), nil
}

func (*mysqlDatabase) causeOf(err error) cause {
	switch {
	case hasNumber(err, 1118):
		return rowTooLarge
	case hasNumber(err, 1067):
		return invalidDefault
	case hasNumber(err, 4078):
		return noConversion
	}
	return otherCause
}
