package cutover

import (
	"cmp"
	"context"
	"database/sql"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/stdlib"
)

// probeName is the name of the short-lived objects through which a server prints a definition.
const probeName = ownPrefix + "probe"

// tryScript runs statements in PostgreSQL under a search path, returns the rows of the last one,
// and rolls them back.
func (d *Pool) tryScript(ctx context.Context, path []string, script string) (rows [][]string, err error) {
	conn, err := d.Conn(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	begin := "BEGIN; SET LOCAL lock_timeout='30s'; SET LOCAL check_function_bodies=off; SET LOCAL search_path=" +
		cmp.Or(d.identifiers(path), "''") + "; "
	err = conn.Raw(func(raw any) error {
		pg := raw.(*stdlib.Conn).Conn().PgConn()
		results, err := pg.Exec(ctx, begin+script).ReadAll()
		if err = cmp.Or(err, pg.Exec(ctx, "ROLLBACK").Close()); err != nil {
			return err
		}
		for _, values := range results[len(results)-1].Rows {
			row := make([]string, len(values))
			for i, v := range values {
				row[i] = string(v)
			}
			rows = append(rows, row)
		}
		return nil
	})
	return rows, err
}

// pgPrinter compares two definitions by letting one PostgreSQL server parse and print both. A
// definition that the server refuses equals only its own text.
type pgPrinter struct {
	server *Pool
	// path is the search path under which the definitions were printed.
	path []string
}

// The first groups of these patterns are the query of a view, and the names in a routine and a rule.
var (
	viewQuerySQL    = regexp.MustCompile(`(?s) AS\n(.*?)(?:;|\n  WITH (?:NO DATA|\w+ CHECK OPTION);)`)
	routineSchema   = regexp.MustCompile(`^CREATE (?:OR REPLACE )?(?:FUNCTION|PROCEDURE) ([^.(]+)\.`)
	ruleRelationSQL = regexp.MustCompile(`^CREATE RULE \S+ AS\s+ON \w+ TO (\S+)`)
	createViewSQL   = regexp.MustCompile(`^CREATE (?:OR REPLACE |MATERIALIZED )?VIEW `)
)

// same reports whether two definitions mean the same. scope is a FROM list with the columns that
// their expressions may use, or empty.
func (p pgPrinter) same(ctx context.Context, scope, a, b string) bool {
	switch {
	case a == b:
		return true
	case createViewSQL.MatchString(a):
		headA, queryA, tailA := findPart(a, pgQuotedSQL, viewQuerySQL)
		headB, queryB, tailB := findPart(b, pgQuotedSQL, viewQuerySQL)
		return headA == headB && tailA == tailB && p.compareQueries(ctx, queryA, queryB) == equivalent
	case routineSchema.MatchString(outline(a, pgQuotedSQL)):
		return comparePrints(a, b, func(text string) string { return p.printRoutine(ctx, text) }) == equivalent
	case strings.HasPrefix(a, "CREATE RULE "):
		return comparePrints(a, b, func(text string) string { return p.printRule(ctx, text) }) == equivalent
	}
	head := "SELECT FROM " + cmp.Or(scope, "(SELECT) nothing") + " WHERE ("
	return sameExceptExpressions(a, b, pgQuotedSQL, func(a, b string) verdict {
		return p.compareQueries(ctx, head+a+") IS NULL", head+b+") IS NULL")
	})
}

// sameCondition is same for a check of a table or domain, by the plans of its conditions. It writes
// nothing to the catalog, so it suits frequent calls.
func (p pgPrinter) sameCondition(ctx context.Context, owner, a, b string) bool {
	return sameExceptExpressions(a, b, pgQuotedSQL, func(a, b string) verdict {
		return comparePrints(a, b, func(condition string) string {
			return p.print(ctx, "EXPLAIN (VERBOSE, COSTS OFF) SELECT "+condition+" FROM "+valueScope(owner))
		})
	})
}

// valueScope is the scope of a domain's checks. For a table, it has the table's columns.
func valueScope(quotedType string) string { return "unnest(NULL::" + quotedType + "[]) value" }

// triggerScope is the scope of a trigger's condition.
func triggerScope(quotedTable string) string { return quotedTable + " new, " + quotedTable + " old" }

func (p pgPrinter) print(ctx context.Context, script string) string {
	rows, _ := p.server.tryScript(ctx, p.path, script) // a refusal has no rows
	isQueryID := func(line string) bool { return strings.HasPrefix(line, "Query Identifier: ") }
	return strings.Join(slices.DeleteFunc(slices.Concat(rows...), isQueryID), "\n")
}

// compareQueries prints each query twice, because the server may respell its own first print.
func (p pgPrinter) compareQueries(ctx context.Context, a, b string) verdict {
	return comparePrints(a, b, func(query string) string {
		for round := 0; round < 2 && query != ""; round++ {
			query = p.print(ctx, "CREATE TEMPORARY VIEW "+probeName+" AS "+query+
				"; SELECT pg_get_viewdef('pg_temp."+probeName+"'::regclass)")
		}
		return query
	})
}

// printRoutine keeps the routine's name, by which its body may refer to its parameters.
func (p pgPrinter) printRoutine(ctx context.Context, create string) string {
	head, schema, tail := findPart(create, pgQuotedSQL, routineSchema)
	if schema == "" {
		return ""
	}
	return p.print(ctx, head+"pg_temp"+tail+`; SELECT regexp_replace(pg_get_functiondef(oid), 'pg_temp\w*', '')
FROM pg_proc WHERE pronamespace=pg_my_temp_schema()`)
}

// ruleEndSQL matches the end of a rule, which a statement that disables it may follow.
var ruleEndSQL = regexp.MustCompile(`(;)`)

func (p pgPrinter) printRule(ctx context.Context, create string) string {
	create, _, state := findPart(create, pgQuotedSQL, ruleEndSQL)
	head, relation, tail := findPart(create, pgQuotedSQL, ruleRelationSQL)
	if relation == "" {
		return ""
	}
	return p.print(ctx, "CREATE TEMPORARY TABLE "+probeName+" (LIKE "+relation+"); "+head+"pg_temp."+probeName+tail+
		`; SELECT regexp_replace(pg_get_ruledef(oid), 'pg_temp\w*', '')||`+p.server.literal(state)+
		" FROM pg_rewrite WHERE ev_class='pg_temp."+probeName+"'::regclass")
}

// mysqlPrinter is pgPrinter for MySQL and MariaDB.
type mysqlPrinter struct{ session *sql.Conn }

// same reports whether two clauses of a table's declaration mean the same.
func (p mysqlPrinter) same(ctx context.Context, quotedTable, a, b string) bool {
	return sameExceptExpressions(respellMySQL(a), respellMySQL(b), mysqlQuotedSQL, func(a, b string) verdict {
		return comparePrints(a, b, func(expression string) string {
			return p.print(ctx, "TABLE", "CREATE TEMPORARY TABLE "+probeName+" (CHECK (("+expression+") IS NULL)) "+
				"SELECT * FROM "+quotedTable+" LIMIT 0", "DROP TEMPORARY TABLE ")
		})
	})
}

// compareQueries needs CREATE VIEW and SHOW VIEW, because these servers have no temporary views.
func (p mysqlPrinter) compareQueries(ctx context.Context, a, b string) verdict {
	return comparePrints(a, b, func(query string) string {
		return p.print(ctx, "VIEW", "CREATE OR REPLACE SQL SECURITY INVOKER VIEW "+probeName+" AS "+query, "DROP VIEW ")
	})
}

func (p mysqlPrinter) print(ctx context.Context, kind, create, drop string) string {
	if _, err := p.session.ExecContext(ctx, create); err != nil {
		return ""
	}
	rows, _ := scanTexts(p.session.QueryContext(ctx, "SHOW CREATE "+kind+" "+probeName)) // a refusal has no rows
	if _, err := p.session.ExecContext(ctx, drop+probeName); err != nil || len(rows) == 0 {
		return ""
	}
	return respellMySQL(rows[0][1])
}
