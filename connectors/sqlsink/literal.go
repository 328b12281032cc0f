package sqlsink

import (
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// sqlText writes values and conditions as SQL.
type sqlText struct {
	dialect  sqldb.Dialect
	zeroNull bool
}

// literal returns a value as SQL.
func (t *sqlText) literal(f sqldb.Field, d record.Datum) (string, error) {
	text, err := t.dialect.Literal(f, d, t.zeroNull)
	if err != nil {
		return "", &sqldb.ValueError{Column: f.To.Name, Err: err}
	}
	return text, nil
}

// timeLiteral returns a time in µs as SQL. The sink's sessions are in UTC.
func (t *sqlText) timeLiteral(us int64) string {
	return t.dialect.Traits().Timestamp + time.UnixMicro(us).UTC().Format("'2006-01-02 15:04:05.000000'")
}

// comparable returns a literal that the server compares exactly with the field's column.
func (t *sqlText) comparable(f sqldb.Field, d record.Datum) (string, error) {
	value, err := t.literal(f, d)
	if err != nil || value == "NULL" {
		return value, err
	}
	return t.dialect.Comparable(f, value), nil
}

// hasKey returns the condition that a row has the key of row. It can use an index.
func (t *sqlText) hasKey(keys []sqldb.Field, row record.Row) (string, error) {
	var parts []string
	for _, f := range keys {
		value, err := t.comparable(f, row[f.At])
		if err != nil {
			return "", err
		}
		parts = append(parts, t.dialect.Column(f.To.Name)+"="+value)
	}
	return strings.Join(parts, " AND "), nil
}

// tuple returns the literals of a row's key, for among.
func (t *sqlText) tuple(keys []sqldb.Field, row record.Row) (literals []string, err error) {
	literals = make([]string, len(keys))
	for i, f := range keys {
		literals[i], err = t.comparable(f, row[f.At])
		if err != nil {
			return nil, err
		}
	}
	return literals, nil
}

// fromPartner returns the end of a subquery for the row of another table that has the key of a table's row.
func (t *sqlText) fromPartner(table, other string, key []string) string {
	var equal []string
	for _, name := range key {
		column := t.dialect.Column(name)
		equal = append(equal, "millrace_partner."+column+"="+t.dialect.Quote(table)+"."+column)
	}
	return " FROM " + t.dialect.Quote(other) + " millrace_partner WHERE " + strings.Join(equal, " AND ")
}

// hasPartner returns the condition that another table has the key of a table's row.
func (t *sqlText) hasPartner(table, other string, key []string) string {
	return "EXISTS (SELECT 1" + t.fromPartner(table, other, key) + ")"
}

// among returns the condition that columns have one of the tuples of literals.
func (t *sqlText) among(columns []string, tuples [][]string) string {
	var parts []string
	if len(tuples) == 1 { // MariaDB uses no index for an IN with one tuple
		for i, name := range columns {
			parts = append(parts, t.dialect.Column(name)+"="+tuples[0][i])
		}
		return strings.Join(parts, " AND ")
	}
	for _, tuple := range tuples {
		parts = append(parts, "("+strings.Join(tuple, ",")+")")
	}
	return "(" + sqldb.ColumnList(t.dialect, columns) + ") IN (" + strings.Join(parts, ",") + ")"
}

// hasValues returns the condition that a row has exactly the values of row, whatever the collations are.
func (t *sqlText) hasValues(fields []sqldb.Field, row record.Row) (string, error) {
	parts := []string{"true"}
	for _, f := range fields {
		switch value, err := t.comparable(f, row[f.At]); {
		case err != nil:
			return "", err
		case value == "NULL":
			parts = append(parts, t.dialect.Column(f.To.Name)+" IS NULL")
		case f.To.Kind == "whole" && !sqldb.IsDecimal(f.To.Type):
			parts = append(parts, t.dialect.Column(f.To.Name)+"="+value)
		default:
			parts = append(parts, t.dialect.Equals(f, row[f.At], value))
		}
	}
	return strings.Join(parts, " AND "), nil
}

// inShard returns the condition for the rows of a shard.
func (t *sqlText) inShard(shard follow.Shard) string {
	if shard.Column == "" {
		return "true"
	}
	return t.dialect.Column(shard.Column) + "=" + t.dialect.TextLiteral(shard.Value)
}

// insertInto returns the beginning of an INSERT that also sets identity columns.
func (t *sqlText) insertInto(table string, columns []string) string {
	return "INSERT INTO " + t.dialect.Quote(table) + " (" + sqldb.ColumnList(t.dialect, columns) + ")" +
		t.dialect.Traits().Overriding
}

// selectNone returns a query without rows for columns of a table t. Its outer join keeps MySQL from
// copying NOT NULL to a table that is created from the query.
func (t *sqlText) selectNone(columns []string, table string) string {
	return "SELECT " + strings.Join(columns, ",") + " FROM (SELECT 1) one LEFT JOIN " + t.dialect.Quote(table) +
		" t ON false LIMIT 0"
}

// closeVersions returns the statement that ends the current versions that meet a condition.
func (t *sqlText) closeVersions(table, condition string, at int64) string {
	return fmt.Sprintf("UPDATE %s SET %s=GREATEST(%s, %s + %s) WHERE %[2]s=%[6]s AND %s", t.dialect.Quote(table),
		tables.ValidTo, t.timeLiteral(at), tables.ValidFrom, t.dialect.Traits().Tick, t.timeLiteral(tables.EndOfTime),
		condition)
}

// valuesOrColumns returns the literal of each field, or its column if the row lacks the value.
func (t *sqlText) valuesOrColumns(fields []sqldb.Field, row record.Row) (values []string, err error) {
	values = make([]string, len(fields))
	for i, f := range fields {
		if isAbsent(row[f.At]) {
			values[i] = t.dialect.Column(f.To.Name)
		} else if values[i], err = t.literal(f, row[f.At]); err != nil {
			return nil, err
		}
	}
	return values, nil
}
