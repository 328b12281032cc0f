package cutover

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
)

// clauseKey identifies a clause of a table's declaration. name is that of a column or constraint.
type clauseKey struct{ kind, name string }

// clause is a part of a table's declaration that the list of a catalog's objects lacks.
type clause struct {
	clauseKey
	text string
}

// pgClauses returns the fields of clause for the table whose quoted name follows.
const pgClauses = `SELECT kind, attname, text FROM pg_attribute a
  LEFT JOIN pg_attrdef ON adrelid=attrelid AND adnum=attnum, LATERAL (VALUES
    (CASE WHEN to_json(a)->>'attgenerated'<>'' THEN 'generation' ELSE 'default' END, pg_get_expr(adbin, adrelid)),
    ('not null', CASE WHEN attnotnull THEN 'NOT NULL' END)) c(kind, text)
WHERE text !~ '^NULL(::|$)' AND attnum>0 AND NOT attisdropped AND attrelid=to_regclass(`

// mysqlClausePatterns find the clauses in the outline of a line of SHOW CREATE TABLE.
var mysqlClausePatterns = []struct {
	kind    string
	pattern *regexp.Regexp
}{
	{"default", regexp.MustCompile(`^_.* DEFAULT (\S+)`)},
	{"generation", regexp.MustCompile(`^_.* GENERATED ALWAYS AS (\(_*\))`)},
	{"not null", regexp.MustCompile(`^_.* (NOT NULL)`)},
	{"check", regexp.MustCompile(` (CHECK \(_*\)(?: /\*!\d+ NOT ENFORCED \*/)?)`)},
	{"unique index", regexp.MustCompile(`^UNIQUE KEY _+ (\(_*\))`)},
}

func (have mysqlTable) clauses() (list []clause) {
	for _, line := range slices.Concat(have.columns, have.keys, have.checks) {
		name := unquoteIdentifier(firstIdentifier.FindString(line))
		for _, p := range mysqlClausePatterns {
			_, text, _ := findPart(line, mysqlQuotedSQL, p.pattern)
			if text != "" && text != "NULL" && !jsonCheckSQL.MatchString(text) {
				list = append(list, clause{clauseKey{p.kind, name}, text})
			}
		}
	}
	return list
}

// jsonCheckSQL matches the check by which MariaDB declares the type JSON.
var jsonCheckSQL = regexp.MustCompile(`^CHECK \(json_valid\(` + mysqlIdentifier + `\)\)$`)

func (d *Pool) clauses(ctx context.Context, path []string, schema, table string) (list []clause, err error) {
	quoted := d.identifier(schema, table)
	if !d.Postgres {
		var declaration string
		err := d.QueryRowContext(ctx, "SHOW CREATE TABLE "+quoted).Scan(new(string), &declaration)
		return parseMySQLTable(declaration).clauses(), err
	}
	rows, err := d.tryScript(ctx, path, pgClauses+d.literal(quoted)+") ORDER BY attnum, kind")
	for _, v := range rows {
		list = append(list, clause{clauseKey{v[0], v[1]}, v[2]})
	}
	return list, err
}

// clauseComparer compares the declarations of tables within a dialect.
type clauseComparer struct {
	Databases
	session *ddlSession
	report  *report
	copies  copyList
	catalog *sourceCatalog
	// settled has the objects that this run has set, and under an empty kind the listed names.
	settled    map[clauseKey]bool
	sameEngine bool
}

// compareClauses lists the source's defaults, checks and other clauses that the copies lack.
func (c *clauseComparer) compareClauses(ctx context.Context) error {
	if !c.sameDialect() {
		return nil
	}
	sameEngine, err := c.hasOneEngine(ctx)
	if err != nil {
		return err
	}
	c.settled, c.sameEngine = map[clauseKey]bool{}, sameEngine
	for _, o := range c.report.objects {
		if o.Reason != "" && !o.Note {
			c.settled[clauseKey{name: o.Name}] = true
		} else if o.Kind == "default" {
			c.settled[clauseKey{o.Kind, o.Name}] = true
		}
	}
	return c.copies.each(ctx, c.compare)
}

func (c *clauseComparer) compare(ctx context.Context, t *cutoverTable) error {
	if t.restored {
		return nil
	}
	wanted, errSource := c.Source.clauses(ctx, c.catalog.sourcePath, t.Table.Database, t.Table.Name)
	present, err := c.Target.clauses(ctx, c.catalog.targetPath, t.Schema, t.Name)
	if err = cmp.Or(errSource, err); err != nil {
		return err
	}
	for _, want := range wanted {
		o := t.object(want.kind, want.name)
		isSettled := c.settled[clauseKey{name: o.Name}] || c.settled[clauseKey{o.Kind, o.Name}]
		isCounter := want.kind == "default" && strings.HasPrefix(want.text, "nextval(")
		if isSettled || isCounter || strings.HasPrefix(want.name, "_"+ownPrefix) {
			continue
		}
		matches := func(have clause) bool {
			anyName := want.kind == "check" || want.kind == "unique index"
			return have.kind == want.kind && (anyName || strings.EqualFold(have.name, want.name)) &&
				c.same(ctx, t, want, have)
		}
		if !slices.Contains(present, want) && !slices.ContainsFunc(present, matches) {
			c.report.leave(o, "the target lacks it, or has another one"+briefly("; the source has ", want.text))
		}
	}
	return nil
}

func (c *clauseComparer) same(ctx context.Context, t *cutoverTable, want, have clause) bool {
	a, b := want.text, have.text
	if want.kind == "default" && !c.sameEngine && sameAcrossEngines(a, b) {
		return true
	}
	if want.kind == "default" || want.kind == "generation" {
		a, b = "("+a+")", "("+b+")"
	}
	if c.Target.Postgres {
		return pgPrinter{c.Target, c.catalog.targetPath}.same(ctx, t.quoted, a, b)
	}
	return mysqlPrinter{c.session.conn}.same(ctx, t.quoted, a, b)
}

// sameAcrossEngines reports whether a default of MySQL and one of MariaDB are the same constant, or
// call the same function without arguments.
func sameAcrossEngines(a, b string) bool {
	plain := func(expression string) string {
		if value, ok := constantDefault(expression, false); ok {
			return "'" + value
		}
		if m := functionDefault.FindStringSubmatch(strings.ToLower(expression)); m != nil {
			return strings.Replace(m[1], "current_timestamp", "now", 1) + typeArgument.FindString(expression)
		}
		return expression
	}
	return plain(a) == plain(b)
}
