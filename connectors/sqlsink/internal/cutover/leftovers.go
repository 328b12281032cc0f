package cutover

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// leftovers finds the parts of a translated schema that the source has dropped or changed after an
// earlier run. Within PostgreSQL, compareCatalogs finds the constraints among them.
type leftovers struct {
	Databases
	session     *ddlSession
	report      *report
	copies      copyList
	constraints constraintMover
	application bool
}

const dropAdvice = "the source's table does not have it in this form; drop it unless the application expects it, " +
	"and run the command again"

func (l leftovers) review(ctx context.Context) error {
	if l.Source.Postgres && l.Target.Postgres {
		return l.copies.each(ctx, l.reviewColumns)
	}
	return l.copies.each(ctx, l.reviewColumns, l.reviewChecks, l.reviewUniqueIndexes, l.reviewForeignKeys)
}

// reviewColumns drops the defaults that the source's columns lack, and lists their other additions.
func (l leftovers) reviewColumns(ctx context.Context, t *cutoverTable) error {
	present, err := l.Target.clauses(ctx, nil, t.Schema, t.Name)
	for _, d := range t.Definition.Columns {
		from, to := t.source.find(d.Name), t.target.find(d.Name)
		if from == nil || to == nil || from.generated || d.AutoIncrement {
			continue
		}
		has := func(kind string) bool {
			return slices.ContainsFunc(present, func(c clause) bool { return c.clauseKey == clauseKey{kind, to.name} })
		}
		inKey := slices.ContainsFunc(t.Table.RecordKey(), func(at int) bool { return t.Table.Columns[at].Name == d.Name })
		if has("not null") && !d.NotNull && !inKey {
			l.report.leave(t.object("added not null", d.Name), dropAdvice)
		}
		if has("generation") {
			l.report.leave(t.object("added generation", d.Name), dropAdvice)
		}
		if !has("default") || d.Default != "" || from.special && !to.special { // a domain may have a default
			continue
		}
		change := " DROP DEFAULT"
		if !l.Target.Postgres && !has("not null") { // without a default, MySQL demands a value
			change = " SET DEFAULT NULL"
		}
		l.report.note(t.object("default", d.Name),
			l.session.exec(ctx, "ALTER TABLE "+t.quoted+" ALTER "+l.Target.identifier(to.name)+change))
	}
	return err
}

// reviewChecks lists the checks that a MySQL source lacks, or whose translation has changed.
func (l leftovers) reviewChecks(ctx context.Context, t *cutoverTable) error {
	if l.Source.Postgres {
		return nil
	}
	present, err := l.constraints.targetConstraints(ctx, t)
	if err != nil || len(present) == 0 {
		return err
	}
	wanted, err := l.Source.clauses(ctx, nil, t.Table.Database, t.Table.Name)
	for _, v := range present {
		name, text := v[0], v[1]
		explains := func(want clause) bool {
			if want.kind != "check" {
				return false
			}
			if !l.Target.Postgres { // compareClauses compares the checks of one name
				return want.name == name || mysqlPrinter{l.session.conn}.same(ctx, t.quoted, want.text, text)
			}
			if translated := l.translateCheck(t, want.text); translated != "" && l.application {
				return pgPrinter{server: l.Target}.same(ctx, t.quoted, translated, text)
			}
			return want.name == name || l.constraints.sameCheck(ctx, t, want.text, text)
		}
		isForColumn := jsonCheckSQL.MatchString(text) || t.source.find(name) != nil && strings.Contains(text, "json")
		if strings.HasPrefix(text, "CHECK ") && !isForColumn && !slices.ContainsFunc(wanted, explains) {
			l.report.leave(t.object("added check", name), dropAdvice)
		}
	}
	return err
}

func (l leftovers) reviewUniqueIndexes(ctx context.Context, t *cutoverTable) error {
	if l.sameDialect() {
		return nil
	}
	present, err := l.Target.askCatalog(ctx, catalogIndexesQuery, t.Schema, t.Name)
	for _, v := range present {
		name, isUnique, columns := v[0], v[1] == "1" && v[5] != "1", v[3]
		explains := func(x connectors.Index) bool {
			isNamed := name == x.Name || name == spareName(t, x.Name, x)
			return x.Unique && (isNamed && x.SQL != "" || strings.Join(t.target.spell(x.Columns), "\n") == columns)
		}
		if isUnique && columns != "" && !slices.ContainsFunc(t.Definition.Indexes, explains) {
			l.report.leave(t.object("added unique index", name), dropAdvice)
		}
	}
	return err
}

var (
	// foreignKeyActionSQL matches the actions that change rows.
	foreignKeyActionSQL = regexp.MustCompile(`ON (DELETE|UPDATE) (CASCADE|SET NULL|SET DEFAULT)`)
	foreignKeyColumns   = regexp.MustCompile(`FOREIGN KEY \((_*)\)`)
)

func actionsOf(outlined string) string {
	return strings.Join(slices.Sorted(slices.Values(foreignKeyActionSQL.FindAllString(outlined, -1))), " ")
}

// targetForeignKeys returns the names and declarations of a copy's foreign keys.
func (l leftovers) targetForeignKeys(ctx context.Context, t *cutoverTable) (list [][]string, err error) {
	if l.Target.Postgres {
		const query = "SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid=to_regclass($1) AND " +
			"contype='f'"
		return l.Target.texts(ctx, query, t.quoted)
	}
	var declaration string
	err = l.Target.QueryRowContext(ctx, "SHOW CREATE TABLE "+t.quoted).Scan(new(string), &declaration)
	for _, line := range parseMySQLTable(declaration).foreignKeys {
		list = append(list, []string{unquoteIdentifier(firstIdentifier.FindString(line)), line})
	}
	return list, err
}

func (l leftovers) reviewForeignKeys(ctx context.Context, t *cutoverTable) error {
	present, err := l.targetForeignKeys(ctx, t)
	quoted, identifier := mysqlQuotedSQL, firstIdentifier
	if l.Target.Postgres {
		quoted, identifier = pgQuotedSQL, pgIdentifierSQL
	}
	for _, v := range present {
		_, list, _ := findPart(v[1], quoted, foreignKeyColumns)
		explains := func(k connectors.ForeignKey) bool {
			isColumn := func(have, want string) bool { return unquoteIdentifier(have) == want }
			return slices.EqualFunc(identifier.FindAllString(list, -1), t.target.spell(k.Columns), isColumn) &&
				actionsOf(outline(v[1], quoted)) == actionsOf("ON DELETE "+k.OnDelete+" ON UPDATE "+k.OnUpdate)
		}
		if !slices.ContainsFunc(t.Definition.ForeignKeys, explains) {
			l.report.leave(t.object("added foreign key", v[0]), dropAdvice)
		}
	}
	return err
}

var pgIdentifierSQL = regexp.MustCompile(pgIdentifier)
