package verify

import (
	"context"
	"database/sql"
	"strings"
)

// Collation has the differences between texts that a column's comparisons ignore.
type Collation struct{ IgnoresCase, IgnoresAccents, IgnoresBlanks bool }

const mysqlCollations = `SELECT table_name, column_name, collation_name FROM information_schema.columns
WHERE table_schema=? AND collation_name IS NOT NULL`

// pgCollations selects the locales of nondeterministic collations. The catalog's columns vary with
// the version, so it reads them as JSON.
const pgCollations = `SELECT r.relname, a.attname, concat(j->>'colllocale', j->>'colliculocale', j->>'collcollate')
FROM pg_attribute a JOIN pg_class r ON r.oid=a.attrelid JOIN pg_namespace n ON n.oid=r.relnamespace
  JOIN pg_collation c ON c.oid=a.attcollation, to_jsonb(c) j
WHERE n.nspname=$1 AND j->>'collisdeterministic'='false'`

// ReadCollations returns the collations of a schema's columns, by table and column. It may leave out
// columns that ignore nothing.
func ReadCollations(ctx context.Context, db *sql.DB, postgres bool, schema string) (map[[2]string]Collation, error) {
	query, parse := mysqlCollations, parseMySQLCollation
	if postgres {
		query, parse = pgCollations, parseICULocale
	}
	rows, err := db.QueryContext(ctx, query, schema)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	found := map[[2]string]Collation{}
	for rows.Next() {
		var table, column, name string
		if err := rows.Scan(&table, &column, &name); err != nil {
			return nil, err
		}
		found[[2]string{table, column}] = parse(strings.ToLower(name))
	}
	return found, rows.Err()
}

func parseMySQLCollation(name string) Collation {
	has := func(word string) bool { return strings.Contains(name+"_", "_"+word+"_") }
	return Collation{
		IgnoresCase: has("ci"), IgnoresAccents: has("ai") || has("ci") && !has("as"),
		IgnoresBlanks: !has("0900") && !has("nopad") && name != "binary",
	}
}

func parseICULocale(locale string) Collation {
	has := func(tag, word string) bool { return strings.Contains(locale, tag) || strings.Contains(locale, word) }
	primary, secondary := has("ks-level1", "=primary"), has("ks-level2", "=secondary")
	return Collation{IgnoresCase: (primary || secondary) && !has("-kc", "caselevel=yes"), IgnoresAccents: primary}
}
