package sqlsink

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

var mysqlTraits = &traits{
	name: "mysql", foldsCase: true, commitsAtDDL: true, ladder: mysqlLadder, document: "mediumtext",
	bytesMax: map[string]int{
		"tinytext": 1<<8 - 1, "text": 1<<16 - 1, "mediumtext": 1<<24 - 1,
		"tinyblob": 1<<8 - 1, "blob": 1<<16 - 1, "mediumblob": 1<<24 - 1,
	},
	double: "double", anyNumber: "decimal(65,30)", dateTime: "datetime(6)", instant: "datetime(6)", wideDate: "datetime",
	timestamp: "TIMESTAMP ", tick: "INTERVAL 1 MICROSECOND",
}

var mysqlLadder = map[string]rung{
	"tinyint":    {kind: "whole", height: 1},
	"smallint":   {kind: "whole", height: 2},
	"mediumint":  {kind: "whole", height: 3},
	"int":        {kind: "whole", height: 4},
	"bigint":     {kind: "whole", height: 5},
	"decimal":    {kind: "whole", height: 6},
	"float":      {kind: "float", height: 1},
	"double":     {kind: "float", height: 2},
	"char":       {kind: "text", height: 1, sized: true},
	"varchar":    {kind: "text", height: 2, sized: true},
	"tinytext":   {kind: "text", height: 3},
	"text":       {kind: "text", height: 4},
	"mediumtext": {kind: "text", height: 5},
	"longtext":   {kind: "text", height: 6},
	"binary":     {kind: "bytes", height: 1, sized: true},
	"varbinary":  {kind: "bytes", height: 2, sized: true},
	"tinyblob":   {kind: "bytes", height: 3},
	"blob":       {kind: "bytes", height: 4},
	"mediumblob": {kind: "bytes", height: 5},
	"longblob":   {kind: "bytes", height: 6},
	"datetime":   {kind: "datetime", height: 1, sized: true},
	"timestamp":  {kind: "timestamp", height: 1, sized: true},
	"time":       {kind: "time", height: 1, sized: true},
	"bit":        {kind: "bit", height: 1, sized: true},
}

func (mysqlDialect) traits() *traits { return mysqlTraits }

// split keeps a dot in the name, because the sink writes to one database.
func (mysqlDialect) split(name string) (schema, table string) { return "", name }

func (mysqlDialect) join(_, table string) string { return table }

func (mysqlDialect) shorten(name string) string {
	if utf8.RuneCountInString(name) <= 64 {
		return name
	}
	return tables.Shorten(name, 63)
}

func (d mysqlDialect) columnName(name string) string { return d.shorten(name) }

func (mysqlDialect) defaultText(c *record.Column, _ string) (string, error) { return c.Default, nil }

func (mysqlDialect) loss(m mapping) string {
	switch from, to := m.from, m.to; {
	case m.inKey && strings.HasPrefix(to.Base, "var") && (from.N == 0 || from.N > to.N):
		return fmt.Sprintf("keys longer than %d are errors", to.N)
	case m.source != "postgres":
	case to.Base == "json" && strings.HasPrefix(from.Base, "jsonb"):
		return "MySQL may round numbers of more than 15 digits; MariaDB keeps them"
	case from.Base == "numeric" && from.N != to.N:
		return "NaN and numbers with more digits are errors"
	case timesOf(to.Base) == moments:
		return "infinity and years outside 1 to 9999 are errors"
	case mysqlLadder[to.Base].kind == "float":
		return "NaN and infinity are errors"
	}
	return ""
}

func (d mysqlDialect) relaxClause(c *column) string {
	collation, _, _ := strings.Cut(c.attributes, " NOT NULL")
	return "MODIFY " + d.column(c.name) + " " + c.text + collation + " NULL"
}

// addKeyClauses first gives long columns types that fit an index.
func (d mysqlDialect) addKeyClauses(tgt *target, src *record.Table, columns []string) string {
	var clauses []string
	for i, at := range src.Key {
		from := &src.Columns[at]
		typ, err := d.typeOf(from, true)
		to := tgt.column(from.Name)
		if err != nil || to == nil || to.kind != "text" && to.kind != "bytes" {
			continue
		}
		if to.typ.N == 0 || to.typ.N > tables.ParseType(typ).N && !to.key {
			clauses = append(clauses, "MODIFY "+d.column(columns[i])+" "+typ)
		}
	}
	return strings.Join(append(clauses, "ADD PRIMARY KEY ("+columnList(d, columns)+")"), ", ")
}

func (d mysqlDialect) deleteOne(table, condition string) string {
	return "DELETE FROM " + d.quote(table) + " WHERE " + condition + " LIMIT 1"
}

func (mysqlDialect) literal(f field, d record.Datum, _ bool) (string, error) {
	value, err := mysqlArgument(f, d)
	if err != nil {
		return "", err
	}
	return string(appendLiteral(nil, value)), nil
}

func (mysqlDialect) textLiteral(text string) string { return string(appendQuoted(nil, text)) }

func (mysqlDialect) comparable(f field, literal string) string {
	return strings.Replace(mark(f), "?", literal, 1)
}

func (d mysqlDialect) equals(f field, value record.Datum, literal string) string {
	form := "%s=%s"
	switch {
	case f.to.typ.Base == "json":
		form = "CAST(%s AS BINARY)=CAST(CAST(%s AS JSON) AS BINARY)"
	case f.to.typ.Base == "char":
		form = "CAST(CONVERT(%s USING utf8mb4) AS BINARY)=RTRIM(%s)"
	case f.to.kind == "text":
		form = "CAST(CONVERT(%s USING utf8mb4) AS BINARY)=%s"
	case f.to.kind == "float":
		form = "%s+0e0=%s"
	case value.Kind == record.KindBytes:
		form = "CAST(%s AS BINARY)=%s"
	}
	return fmt.Sprintf(form, d.column(f.to.name), literal)
}

func (d mysqlDialect) asLiteral(name string, c *column) string {
	form := "QUOTE(CONVERT(%s USING utf8mb4))"
	switch {
	case c == nil: // the server names the missing column
	case c.kind == "whole" || c.kind == "bit" || c.kind == "float":
		form = "COALESCE(CONCAT(%s+0),'NULL')"
	case c.kind == "bytes":
		form = "COALESCE(CONCAT('X''',HEX(%s),''''),'NULL')"
	}
	return fmt.Sprintf(form, d.column(name))
}

func (mysqlDialect) cast(value string, _ *column) string { return value }
