package cutover

import (
	"cmp"
	"context"
	"database/sql/driver"
	"regexp"
	"slices"
	"strings"
)

// mysqlTable has the lines of SHOW CREATE TABLE. Each of them is also a clause of ALTER TABLE.
type mysqlTable struct {
	columns, keys, checks, foreignKeys []string
	// options are the table's options and partitions, without its counter.
	options string
}

var (
	firstIdentifier = regexp.MustCompile(mysqlIdentifier)
	foreignKeyLine  = regexp.MustCompile(`^CONSTRAINT ` + mysqlIdentifier + ` FOREIGN KEY `)
	counterOption   = regexp.MustCompile(`^([^']*?) AUTO_INCREMENT=\d+`)
)

func parseMySQLTable(declaration string) (t mysqlTable) {
	body, options, _ := strings.Cut(declaration, "\n)")
	t.options = counterOption.ReplaceAllString(options, "$1")
	for _, line := range strings.Split(body, "\n")[1:] {
		switch line = strings.TrimSuffix(strings.TrimSpace(line), ","); {
		case strings.HasPrefix(line, "`"):
			t.columns = append(t.columns, line)
		case foreignKeyLine.MatchString(line):
			t.foreignKeys = append(t.foreignKeys, line)
		case strings.HasPrefix(line, "CONSTRAINT "):
			t.checks = append(t.checks, line)
		default:
			t.keys = append(t.keys, line)
		}
	}
	return t
}

// sameLine compares two lines, without the spellings that differ between versions of the server.
func sameLine(a, b string) bool { return a == b || respellMySQL(a) == respellMySQL(b) }

// replaceLines returns the clauses that lead from one list of keys or constraints to another, in
// its order.
func replaceLines(have, want []string, drop string) (drops, adds []string) {
	for len(have) > 0 && len(want) > 0 && sameLine(have[0], want[0]) {
		have, want = have[1:], want[1:]
	}
	for _, line := range have {
		if strings.HasPrefix(line, "PRIMARY KEY") {
			drops = append(drops, "DROP PRIMARY KEY")
		} else {
			drops = append(drops, drop+" "+firstIdentifier.FindString(line))
		}
	}
	for _, line := range want {
		adds = append(adds, "ADD "+line)
	}
	return drops, adds
}

// changes returns the text after ALTER TABLE that gives a table another declaration, except for its
// foreign keys. It is empty if both are the same.
func (have mysqlTable) changes(want mysqlTable, t *cutoverTable) string {
	dropKeys, addKeys := replaceLines(have.keys, want.keys, "DROP INDEX")
	dropChecks, addChecks := replaceLines(have.checks, want.checks, "DROP CONSTRAINT")
	clauses, sameOptions := slices.Concat(dropKeys, dropChecks), sameLine(have.options, want.options)
	if !sameOptions || !slices.EqualFunc(have.columns, want.columns, sameLine) {
		place := " FIRST"
		for _, line := range want.columns {
			name, verb := firstIdentifier.FindString(line), "MODIFY "
			from, to := t.source.find(unquoteIdentifier(name)), t.target.find(unquoteIdentifier(name))
			if from != nil && to != nil && strings.Contains(from.extra, "virtual") && !to.generated {
				verb = "DROP COLUMN " + name + ", ADD COLUMN " // the server makes no stored column virtual
			}
			clauses, place = append(clauses, verb+line+place), " AFTER "+name
		}
	}
	if clauses = slices.Concat(clauses, addKeys, addChecks); !sameOptions {
		clauses = append(clauses, want.options)
	}
	return strings.Join(clauses, ", ")
}

// mysqlRestorer gives a target in MySQL or MariaDB the source's own schema.
type mysqlRestorer struct {
	Databases
	session    *ddlSession
	report     *report
	tables     tableList
	copies     copyList
	catalog    *sourceCatalog
	sequences  *sequenceMover
	translator translator
	live       bool
}

// declarations returns a table and its copy.
func (r mysqlRestorer) declarations(ctx context.Context, t *cutoverTable) (have, want mysqlTable, err error) {
	var present string
	wanted, errSource := r.showCreate(ctx, t)
	err = r.session.conn.QueryRowContext(ctx, "SHOW CREATE TABLE "+t.quoted).Scan(new(string), &present)
	sequence := func(schema string) string { return "nextval(" + r.Target.identifier(schema) + "." }
	wanted = strings.ReplaceAll(wanted, sequence(t.Table.Database), sequence(t.Schema))
	return parseMySQLTable(present), parseMySQLTable(wanted), cmp.Or(errSource, err)
}

// restoreMySQL gives the copies the declarations of their sources, and creates the source's other
// objects. A table that does not take its declaration gets the translation.
func (r mysqlRestorer) restoreMySQL(ctx context.Context) error {
	if err := r.sequences.readSequences(ctx); err != nil {
		return err
	}
	for _, s := range r.sequences.list {
		r.report.note(SchemaObject{Kind: "sequence", Name: s.schema + "." + s.name}, r.restoreSequence(ctx, s))
	}
	var restored, translated copyList
	// The rows are those of the source, so a check of the foreign keys would only take time.
	err := r.session.exec(ctx, "SET foreign_key_checks=0")
	for i := 0; err == nil && i < len(r.copies); i++ {
		var done bool
		if done, err = r.restoreTable(ctx, r.copies[i]); done {
			restored = append(restored, r.copies[i])
		} else if !r.live {
			translated = append(translated, r.copies[i])
		}
		r.copies[i].restored = done || r.live // the switch completes the others
	}
	if err == nil {
		err = restored.each(ctx, r.restoreForeignKeys, r.sequences.moveCounters)
	}
	if err = cmp.Or(err, r.session.exec(ctx, "SET foreign_key_checks=1")); err != nil {
		return err
	}
	if err := r.translator.translateTables(ctx, translated); err != nil {
		return err
	}
	return r.restorePrograms(ctx)
}

func (r mysqlRestorer) restoreSequence(ctx context.Context, s *sourceSequence) error {
	var declaration string
	query := "SHOW CREATE SEQUENCE " + r.Source.identifier(s.schema, s.name)
	if err := r.Source.QueryRowContext(ctx, query).Scan(new(string), &declaration); err != nil {
		return err
	}
	if err := r.session.exec(ctx, strings.Replace(declaration, "SEQUENCE ", "SEQUENCE IF NOT EXISTS ", 1)); err != nil {
		return err
	}
	s.copy = r.Target.identifier(r.session.home, s.name)
	return r.sequences.copyPosition(ctx, s, s.copy)
}

// restoreTable reports whether the copy has got the declaration of its source.
func (r mysqlRestorer) restoreTable(ctx context.Context, t *cutoverTable) (bool, error) {
	have, want, err := r.declarations(ctx, t)
	transactional := strings.HasPrefix(want.options, " ENGINE=InnoDB")
	if err != nil || !t.hasSourceColumns(r.live) || len(t.source.list) != len(t.target.list) || r.live && !transactional {
		return false, err
	}
	o, changes := SchemaObject{Kind: "table", Name: t.sourceName()}, have.changes(want, t)
	if changes == "" {
		return true, nil
	}
	if err := r.session.exec(ctx, "ALTER TABLE "+t.quoted+" "+changes); err != nil {
		r.report.reject(o, "the target has refused its declaration: "+err.Error())
		return false, ctx.Err()
	}
	if have, want, err = r.declarations(ctx, t); err == nil && have.changes(want, t) != "" {
		r.report.reject(o, "its definition differs; compare the outputs of SHOW CREATE TABLE")
	} else {
		r.report.note(o, nil)
	}
	return true, err
}

func (r mysqlRestorer) restoreForeignKeys(ctx context.Context, t *cutoverTable) error {
	have, want, err := r.declarations(ctx, t)
	if err != nil {
		return err
	}
	for _, k := range t.Definition.ForeignKeys {
		if r.copies.find(k.Parent) == nil {
			r.report.leave(t.object("foreign key", k.Name), "the target has no mirror of "+k.Parent)
			want.foreignKeys = slices.DeleteFunc(want.foreignKeys, func(line string) bool {
				return firstIdentifier.FindString(line) == r.Source.identifier(k.Name)
			})
		}
	}
	drops, adds := replaceLines(have.foreignKeys, want.foreignKeys, "DROP FOREIGN KEY")
	for _, clauses := range [][]string{drops, adds} { // one statement cannot do both for one name
		if len(clauses) > 0 {
			r.report.note(SchemaObject{Kind: "foreign key", Name: t.sourceName() + ".*"},
				r.session.exec(ctx, "ALTER TABLE "+t.quoted+" "+strings.Join(clauses, ", ")))
		}
	}
	return nil
}

// programKinds are created in this order.
var programKinds = []string{"function", "procedure", "package", "package body", "view", "trigger", "event"}

// restorePrograms creates the routines, views, triggers and events that the target lacks. It
// replaces only views, because a failed replacement of the others would lose the user's own
// version.
func (r mysqlRestorer) restorePrograms(ctx context.Context) error {
	schema := r.tables[0].Table.Database
	present, err := r.Target.objects(ctx, []string{r.session.home}, nil)
	if err != nil {
		return err
	}
	todo := slices.DeleteFunc(slices.Clone(r.catalog.wanted), func(e catalogEntry) bool {
		same := func(o catalogEntry) bool { return o.kind == e.kind && o.name == e.name }
		return !slices.Contains(programKinds, e.kind) || e.kind != "view" && slices.ContainsFunc(present, same) ||
			e.kind == "trigger" && r.copies.find(schema+"."+e.table) == nil
	})
	slices.SortStableFunc(todo, func(a, b catalogEntry) int {
		return slices.Index(programKinds, a.kind) - slices.Index(programKinds, b.kind)
	})
	source, err := r.Source.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = source.Raw(func(any) error { return driver.ErrBadConn }) }()
	// The server omits the current database from the names in a view.
	if _, err := source.ExecContext(ctx, "USE "+r.Source.identifier(schema)); err != nil {
		return err
	}
	causes := map[catalogEntry]error{}
	for left := len(todo) + 1; len(todo) < left; { // a view may read a later one
		left = len(todo)
		todo = slices.DeleteFunc(todo, func(e catalogEntry) bool {
			causes[e] = programCreator{r.Databases, r.session}.restoreProgram(ctx, source, e)
			if causes[e] == nil {
				r.report.note(e.object(), nil)
			}
			return causes[e] == nil
		})
	}
	for _, e := range todo {
		r.report.reject(e.object(), causes[e].Error())
	}
	return r.listChangedDefiners(ctx, schema)
}
