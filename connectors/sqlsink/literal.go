package sqlsink

import (
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// sqlText writes values and conditions as SQL.
type sqlText struct {
	dialect  dialect
	zeroNull bool
}

// literal returns a value as SQL.
func (t *sqlText) literal(f field, d record.Datum) (string, error) {
	text, err := t.dialect.literal(f, d, t.zeroNull)
	if err != nil {
		return "", &valueError{column: f.to.name, err: err}
	}
	return text, nil
}

// timeLiteral returns a time in µs as SQL. The sink's sessions are in UTC.
func (t *sqlText) timeLiteral(us int64) string {
	return t.dialect.traits().timestamp + time.UnixMicro(us).UTC().Format("'2006-01-02 15:04:05.000000'")
}

// comparable returns a literal that the server compares exactly with the field's column.
func (t *sqlText) comparable(f field, d record.Datum) (string, error) {
	value, err := t.literal(f, d)
	if err != nil || value == "NULL" {
		return value, err
	}
	return t.dialect.comparable(f, value), nil
}

// hasKey returns the condition that a row has the key of row. It can use an index.
func (t *sqlText) hasKey(keys []field, row record.Row) (string, error) {
	var parts []string
	for _, f := range keys {
		value, err := t.comparable(f, row[f.at])
		if err != nil {
			return "", err
		}
		parts = append(parts, t.dialect.column(f.to.name)+"="+value)
	}
	return strings.Join(parts, " AND "), nil
}

// among returns the condition that columns have one of the tuples of literals.
func (t *sqlText) among(columns []string, tuples [][]string) string {
	var parts []string
	if len(tuples) == 1 { // MariaDB uses no index for an IN with one tuple
		for i, name := range columns {
			parts = append(parts, t.dialect.column(name)+"="+tuples[0][i])
		}
		return strings.Join(parts, " AND ")
	}
	for _, tuple := range tuples {
		parts = append(parts, "("+strings.Join(tuple, ",")+")")
	}
	return "(" + columnList(t.dialect, columns) + ") IN (" + strings.Join(parts, ",") + ")"
}

// hasValues returns the condition that a row has exactly the values of row, whatever the collations are.
func (t *sqlText) hasValues(fields []field, row record.Row) (string, error) {
	parts := []string{"true"}
	for _, f := range fields {
		switch value, err := t.comparable(f, row[f.at]); {
		case err != nil:
			return "", err
		case value == "NULL":
			parts = append(parts, t.dialect.column(f.to.name)+" IS NULL")
		case f.to.kind == "whole" && !isDecimal(f.to.typ):
			parts = append(parts, t.dialect.column(f.to.name)+"="+value)
		default:
			parts = append(parts, t.dialect.equals(f, row[f.at], value))
		}
	}
	return strings.Join(parts, " AND "), nil
}

// inShard returns the condition for the rows of a shard.
func (t *sqlText) inShard(shard follow.Shard) string {
	if shard.Column == "" {
		return "true"
	}
	return t.dialect.column(shard.Column) + "=" + t.dialect.textLiteral(shard.Value)
}

// insertInto returns the beginning of an INSERT that also sets identity columns.
func (t *sqlText) insertInto(table string, columns []string) string {
	return "INSERT INTO " + t.dialect.quote(table) + " (" + columnList(t.dialect, columns) + ")" +
		t.dialect.traits().overriding
}

// closeVersions returns the statement that ends the current versions that meet a condition.
func (t *sqlText) closeVersions(table, condition string, at int64) string {
	return fmt.Sprintf("UPDATE %s SET %s=GREATEST(%s, %s + %s) WHERE %[2]s=%[6]s AND %s", t.dialect.quote(table),
		tables.ValidTo, t.timeLiteral(at), tables.ValidFrom, t.dialect.traits().tick, t.timeLiteral(tables.EndOfTime),
		condition)
}

// valuesOrColumns returns the literal of each field, or its column if the row lacks the value.
func (t *sqlText) valuesOrColumns(fields []field, row record.Row) (values []string, err error) {
	values = make([]string, len(fields))
	for i, f := range fields {
		if isAbsent(row[f.at]) {
			values[i] = t.dialect.column(f.to.name)
		} else if values[i], err = t.literal(f, row[f.at]); err != nil {
			return nil, err
		}
	}
	return values, nil
}
