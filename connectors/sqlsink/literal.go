package sqlsink

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/record"
)

// literal returns a value as SQL.
func (t *task) literal(f field, d record.Datum) (string, error) {
	if t.postgres() {
		text, err := appendField(nil, &f, &d, t.replacer.zeroDates)
		if err != nil {
			return "", &valueError{column: f.to.name, err: err}
		}
		return pgLiteral(text), nil
	}
	value, err := mysqlArgument(f, d)
	if err != nil {
		return "", &valueError{column: f.to.name, err: err}
	}
	return string(appendLiteral(nil, value)), nil
}

// pgLiteral quotes a value in COPY's text form, whose escapes are those of an E string.
func pgLiteral(text []byte) string {
	if bytes.Equal(text, pgNull) {
		return "NULL"
	}
	return "E'" + strings.ReplaceAll(string(text), "'", "''") + "'"
}

func (t *task) textLiteral(text string) string {
	if t.postgres() {
		return pgLiteral(appendEscaped(nil, []byte(text)))
	}
	return string(appendQuoted(nil, text))
}

// timeLiteral returns a time in µs as SQL. The sink's sessions are in UTC.
func (t *task) timeLiteral(us int64) string {
	text := time.UnixMicro(us).UTC().Format("'2006-01-02 15:04:05.000000'")
	if t.postgres() {
		return "timestamptz " + text
	}
	return "TIMESTAMP " + text
}

// comparable returns a literal that the server compares exactly with the field's column.
func (t *task) comparable(f field, d record.Datum) (string, error) {
	value, err := t.literal(f, d)
	if err != nil || t.postgres() || value == "NULL" {
		return value, err
	}
	return strings.Replace(mark(f), "?", value, 1), nil
}

// hasKey returns the condition that a row has the key of row. It can use an index.
func (t *task) hasKey(keys []field, row record.Row) (string, error) {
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

// hasValues returns the condition that a row has exactly the values of row, whatever the collations are.
func (t *task) hasValues(fields []field, row record.Row) (string, error) {
	parts := []string{"true"}
	for _, f := range fields {
		value, err := t.comparable(f, row[f.at])
		if err != nil {
			return "", err
		}
		form := "%s=%s"
		switch {
		case value == "NULL":
			form = "%s IS %s"
		case f.to.kind == "whole" && !isDecimal(f.to.typ):
		case t.postgres(): // some types have no equality, and 1.0 is not 1.00
			form, value = `%s::text COLLATE "C"=%s::text`, value+"::"+f.to.text
		case f.to.typ.Base == "json":
			form = "CAST(%s AS BINARY)=CAST(CAST(%s AS JSON) AS BINARY)"
		case f.to.typ.Base == "char":
			form = "CAST(CONVERT(%s USING utf8mb4) AS BINARY)=RTRIM(%s)"
		case f.to.kind == "text":
			form = "CAST(CONVERT(%s USING utf8mb4) AS BINARY)=%s"
		case f.to.kind == "float":
			form = "%s+0e0=%s"
		case row[f.at].Kind == record.KindBytes:
			form = "CAST(%s AS BINARY)=%s"
		}
		parts = append(parts, fmt.Sprintf(form, t.dialect.column(f.to.name), value))
	}
	return strings.Join(parts, " AND "), nil
}

// among returns the condition that columns have one of the tuples of literals.
func (t *task) among(columns []string, tuples [][]string) string {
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
	return "(" + t.columnList(columns) + ") IN (" + strings.Join(parts, ",") + ")"
}

func (t *task) columnList(names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = t.dialect.column(name)
	}
	return strings.Join(quoted, ",")
}

// insertInto returns the beginning of an INSERT that also sets identity columns.
func (t *task) insertInto(table string, columns []string) string {
	head := "INSERT INTO " + t.dialect.quote(table) + " (" + t.columnList(columns) + ")"
	if t.postgres() {
		return head + " OVERRIDING SYSTEM VALUE"
	}
	return head
}

func columnsOf(fields []field) (names []string) {
	for _, f := range fields {
		names = append(names, f.to.name)
	}
	return names
}
