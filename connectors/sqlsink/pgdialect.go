package sqlsink

import (
	"bytes"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

var pgTraits = &traits{
	name: "postgres", strictValues: true, ladder: pgLadder, fraction: 6, document: "text",
	double: "double precision", anyNumber: "numeric", dateTime: "timestamp(6)", instant: "timestamptz(6)",
	timestamp: "timestamptz ", tick: "INTERVAL '1 microsecond'", overriding: " OVERRIDING SYSTEM VALUE", asText: "::text",
}

var pgLadder = map[string]rung{
	"smallint":                    {kind: "whole", height: 1},
	"integer":                     {kind: "whole", height: 2},
	"bigint":                      {kind: "whole", height: 3},
	"numeric":                     {kind: "whole", height: 4},
	"real":                        {kind: "float", height: 1},
	"double precision":            {kind: "float", height: 2},
	"character varying":           {kind: "text", height: 1, sized: true},
	"varchar":                     {kind: "text", height: 1, sized: true},
	"text":                        {kind: "text", height: 2},
	"timestamp without time zone": {kind: "timestamp", height: 1, sized: true},
	"timestamp":                   {kind: "timestamp", height: 1, sized: true},
	"timestamp with time zone":    {kind: "instant", height: 1, sized: true},
	"timestamptz":                 {kind: "instant", height: 1, sized: true},
	"time without time zone":      {kind: "time", height: 1, sized: true},
	"time":                        {kind: "time", height: 1, sized: true},
	"bit":                         {kind: "bit", height: 1, sized: true},
}

func (pgDialect) traits() *traits { return pgTraits }

func (pgDialect) split(name string) (schema, table string) { return splitName(name) }

func (pgDialect) join(schema, table string) string {
	if schema == "" {
		return namePart(table)
	}
	return namePart(schema) + "." + namePart(table)
}

func (pgDialect) shorten(name string) string { return tables.Shorten(name, nameMax) }

func (d pgDialect) columnName(name string) string {
	if slices.Contains([]string{"tableoid", "xmin", "cmin", "xmax", "cmax", "ctid"}, name) {
		return name + "_"
	}
	return d.shorten(name)
}

var (
	// paddedText matches char(n). A varchar would compare its padding too.
	paddedText = regexp.MustCompile(`^(?:character(\(\d+\))|bpchar)$`)
	// keptTypes matches the types that the sink has chosen for a stream's table.
	keptTypes = regexp.MustCompile(`^pg_catalog\.(json(\[\])*|bpchar(\(\d+\))?)$`)
)

func (pgDialect) adapt(src *record.Table, source string, retypes bool) {
	for i := range src.Columns {
		if c := &src.Columns[i]; retypes && source == pgTraits.name && paddedText.MatchString(c.Type) {
			c.Type = paddedText.ReplaceAllString(c.Type, "pg_catalog.bpchar$1")
		}
	}
}

func (pgDialect) outOfRow(typ string) string { return typ }

func (pgDialect) defaultText(c *record.Column, typ string) (string, error) {
	if strings.HasSuffix(typ, "[]") && strings.HasPrefix(c.Default, "[") && !hasBounds([]byte(c.Default)) {
		array, err := arrayOf([]byte(c.Default), typ == "bytea[]" && tables.Base64Items(c))
		return string(array), err
	}
	return c.Default, nil
}

func (pgDialect) loss(m mapping) string {
	dates := m.source == "mysql" && timesOf(m.to.Base) == moments
	text := pgLadder[m.to.Base].kind == "text" && len(m.from.Members) == 0 || m.to.Base == "jsonb"
	switch {
	case m.source == pgTraits.name:
	case dates && m.zeroDates && m.required:
		return "zero dates become -infinity"
	case dates && m.zeroDates:
		return "zero dates become NULL"
	case dates:
		return "zero dates are errors"
	case text && m.nulBytes:
		return "NUL bytes become U+FFFD"
	case text:
		return "NUL bytes are errors"
	}
	return ""
}

func (d pgDialect) relaxClause(c *column) string {
	name := d.column(c.name)
	return "ALTER " + name + " DROP IDENTITY IF EXISTS, ALTER " + name + " DROP NOT NULL"
}

func (d pgDialect) addKeyClauses(_ *target, _ *record.Table, columns []string) string {
	return "ADD PRIMARY KEY (" + columnList(d, columns) + ")"
}

func (d pgDialect) deleteOne(table, condition string) string {
	from := " FROM " + d.quote(table) + " WHERE "
	return "DELETE" + from + "(tableoid, ctid) IN (SELECT tableoid, ctid" + from + condition + " LIMIT 1)"
}

func (pgDialect) literal(f field, d record.Datum, zeroNull bool) (string, error) {
	text, err := appendField(nil, &f, &d, zeroNull)
	return pgLiteral(text), err
}

// pgLiteral quotes a value in COPY's text form, whose escapes are those of an E string.
func pgLiteral(text []byte) string {
	if bytes.Equal(text, pgNull) {
		return "NULL"
	}
	return "E'" + strings.ReplaceAll(string(text), "'", "''") + "'"
}

func (pgDialect) textLiteral(text string) string { return pgLiteral(appendEscaped(nil, []byte(text))) }

func (pgDialect) comparable(_ field, literal string) string { return literal }

// equals compares texts, because some types have no equality, and 1.0 is not 1.00.
func (d pgDialect) equals(f field, _ record.Datum, literal string) string {
	return d.column(f.to.name) + `::text COLLATE "C"=` + literal + "::" + f.to.text + "::text"
}

func (d pgDialect) asLiteral(name string, _ *column) string {
	return "quote_nullable(" + d.column(name) + ")"
}

func (pgDialect) cast(value string, to *column) string { return value + "::text::" + to.text }
