package sqlsink

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

func (p *pgDatabase) define(ctx context.Context, statement string) error {
	if err := p.ensure(ctx); err != nil {
		return err
	}
	defer p.rest()
	if p.open {
		return p.defineWithin(ctx, statement)
	}
	_, err := p.conn.Exec(ctx, statement)
	if madeMeanwhile(err) {
		_, err = p.conn.Exec(ctx, statement)
	}
	return err
}

// madeMeanwhile reports whether somebody made the same table or column at the same moment. IF NOT EXISTS fails on that; once more, it sees what is there.
func madeMeanwhile(err error) bool {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	return ok && (pe.Code == "23505" && pe.SchemaName == "pg_catalog" || slices.Contains([]string{"42P07", "42701", "42710"}, pe.Code)) // table, column, the table's type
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

// hasCode reports whether PostgreSQL has answered with one of these codes.
func hasCode(err error, codes ...string) bool {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	return ok && slices.Contains(codes, pe.Code)
}

func (p *pgDatabase) alter(ctx context.Context, statement string) error {
	return p.define(ctx, statement)
}

// lock has nothing to wait for: the server rolls the DDL of a killed task back.
func (*pgDatabase) lock(context.Context, string) (bool, error) { return true, nil }

func (*pgDatabase) unlock() {}

func (p *pgDatabase) afterFailure() bool {
	undone := p.altered
	if p.altered = false; p.role == roleDenied {
		p.role = roleWanted // the user may have got the privilege
	}
	return undone
}

func (p *pgDatabase) createAs(ctx context.Context, table, query string) error {
	return p.define(ctx, "CREATE TABLE "+pgDialect{}.quote(table)+" AS "+query)
}

func (p *pgDatabase) renameTable(ctx context.Context, from, to string) error {
	d := pgDialect{}
	oldSchema, _ := splitName(from)
	schema, table := splitName(to)
	if schema == oldSchema {
		return p.define(ctx, "ALTER TABLE "+d.quote(from)+" RENAME TO "+d.column(table))
	}
	rows, err := p.texts(ctx, "SELECT coalesce(nullif(?, ''), current_schema()), coalesce((SELECT "+
		"indexrelid::regclass::text FROM pg_index WHERE indisprimary AND indrelid=to_regclass(?)), '')",
		schema, d.quote(from))
	if err != nil {
		return err
	}
	// Each schema may have another table or index with one of the two names.
	schema, temporary := rows[0][0], "millrace_"+strings.ToLower(rand.Text())
	statement := "ALTER TABLE " + d.quote(from) + " RENAME TO " + temporary +
		"; ALTER TABLE " + d.quote(d.join(oldSchema, temporary)) + " SET SCHEMA " + d.column(schema) +
		"; ALTER TABLE " + d.quote(d.join(schema, temporary)) + " RENAME TO " + d.column(table)
	if index := rows[0][1]; index != "" {
		statement = "ALTER INDEX " + index + " RENAME TO " + temporary + "_pkey; " + statement
	}
	return p.define(ctx, statement)
}

func (p *pgDatabase) convertColumn(ctx context.Context, table string, c *column, typ string) error {
	d := pgDialect{}
	name, alter := d.column(c.name), "ALTER TABLE "+d.quote(table)+" "
	change, value := "ALTER "+name+" TYPE "+typ, name+"::text"
	switch {
	case c.kind == "bit" && strings.HasPrefix(typ, "bit("): // MySQL keeps the number
		value = name + "::bigint"
	case c.text == "bytea" && typ != "bytea":
		value = "convert_from(" + name + ", 'UTF8')"
	case c.text != "bytea" && typ == "bytea":
		value = "convert_to(" + value + ", 'UTF8')"
	default:
		if err := p.widen(ctx, table, c.name, alter+change); !hasCode(err, "42804") { // there is no automatic cast
			return err
		}
	}
	return p.widen(ctx, table, c.name, alter+"ALTER "+name+" DROP DEFAULT, "+change+" USING "+value+"::"+typ)
}

func (p *pgDatabase) dropKeyClauses(ctx context.Context, tgt *target) (string, error) {
	rows, err := p.texts(ctx, "SELECT concat(max(quote_ident(conname))) FROM pg_constraint "+
		"WHERE contype='p' AND conrelid=to_regclass(?)", pgDialect{}.quote(tgt.name))
	if err != nil {
		return "", err
	}
	return "DROP CONSTRAINT " + rows[0][0], nil
}

func (*pgDatabase) causeOf(err error) cause {
	switch {
	case hasCode(err, "3F000"):
		return noSchema
	case hasCode(err, "42501"):
		return denied
	case hasCode(err, "42804", "42704"):
		return noConversion
	}
	return otherCause
}
