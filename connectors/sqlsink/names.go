package sqlsink

import (
	"context"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// PostgreSQL's tables are called SCHEMA.TABLE or TABLE in a config, in errors and in maps here.
// Where a point is part of a name, the name stands in quotes, as in SQL: "v1.orders". So a point
// that a source's table has in its name can't lead into another schema.

// namePart is a name as it stands between points.
func namePart(name string) string {
	if !strings.ContainsAny(name, `."`) {
		return name
	}
	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

// splitName takes SCHEMA.TABLE apart; an empty schema: there is none.
func splitName(name string) (schema, table string) {
	if !strings.Contains(name, `"`) {
		if schema, table, ok := strings.Cut(name, "."); ok {
			return schema, table
		}
		return "", name
	}
	var b strings.Builder
	quoted, cut := false, false
	for i := 0; i < len(name); i++ {
		switch c := name[i]; {
		case c == '"' && quoted && i+1 < len(name) && name[i+1] == '"':
			b.WriteByte(c)
			i++
		case c == '"':
			quoted = !quoted
		case c == '.' && !quoted && !cut:
			schema, cut = b.String(), true
			b.Reset()
		default:
			b.WriteByte(c)
		}
	}
	return schema, b.String()
}

// namer makes the names of targets. The points of a topic's name separate, as with the JDBC sinks;
// those of a database's or a table's do not.
func namer(format string, v configdef.Values, d dialect) tables.Namer {
	n := tables.Namer{Format: format, Routes: tables.RoutesOf(v)}
	if _, postgres := d.(pgDialect); postgres {
		n.Part = namePart
	}
	return n
}

// unquoted reports whether a JDBC sink with this config would not quote names. PostgreSQL has then
// put the names of that sink's tables into lower case.
func unquoted(config map[string]string, v configdef.Values, d dialect) bool {
	_, postgres := d.(pgDialect)
	_, debezium := naming(config, v)
	return postgres && (strings.EqualFold(v.String("quote.sql.identifiers"), "never") ||
		debezium && !strings.EqualFold(v.String("quote.identifiers"), "true"))
}

// existing returns the name in lower case if the config does not quote names, and only that table
// exists. Otherwise it returns the name.
func (t *task) existing(ctx context.Context, name string) (string, error) {
	if !t.unquoted {
		return name, nil
	}
	if known, ok := t.spellings[name]; ok {
		return known, nil
	}
	lower := strings.ToLower(name)
	if lower == name {
		return name, nil
	}
	for _, spelling := range []string{name, lower} {
		list, err := t.db.columns(ctx, spelling)
		if err != nil {
			return "", tables.OfTable(name, t.failure("read columns of "+spelling, err))
		}
		if len(list) > 0 {
			if t.spellings == nil {
				t.spellings = map[string]string{}
			}
			t.spellings[name] = spelling
			return spelling, nil
		}
	}
	return name, nil
}

// foldsNames reports whether the server ignores the case of tables' names. A server that cannot tell does not.
func (m *mysqlDatabase) foldsNames(ctx context.Context) bool {
	var mode int
	return m.db.QueryRowContext(ctx, "SELECT @@lower_case_table_names").Scan(&mode) == nil && mode != 0
}
