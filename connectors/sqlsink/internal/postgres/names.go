package postgres

import "strings"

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
