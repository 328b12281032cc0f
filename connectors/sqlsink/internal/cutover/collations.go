package cutover

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/sqlsink/internal/collation"
)

// mysqlDefaultCollations returns the default collations of a database's tables, and under the empty
// name its own.
const mysqlDefaultCollations = `SELECT '', default_collation_name FROM information_schema.schemata WHERE schema_name=?
UNION ALL SELECT table_name, table_collation FROM information_schema.tables WHERE table_schema=?`

// defaultCollations returns the rows of mysqlDefaultCollations by schema and table.
func (d *Pool) defaultCollations(ctx context.Context, schemas ...string) (map[[2]string]string, error) {
	found := map[[2]string]string{}
	for _, schema := range schemas {
		rows, err := d.texts(ctx, mysqlDefaultCollations, schema, schema)
		if err != nil {
			return nil, fmt.Errorf("cannot read the default collations: %w", err)
		}
		for _, v := range rows {
			found[[2]string{schema, v[0]}] = v[1]
		}
	}
	return found, nil
}

// collationMover sets the default collations of a database and its tables in MySQL or MariaDB. The
// application's next migration gives them to each column that it adds or modifies.
type collationMover struct {
	Databases
	session *ddlSession
	report  *report
	tables  tableList
	copies  copyList
	known   collation.Set
	// substitutes has the target's replacements for the collations that it lacks.
	substitutes map[string]string
}

// moveCollations moves the defaults, and gives the source's columns the target's names for their
// collations, which moveColumns sets.
func (m *collationMover) moveCollations(ctx context.Context) error {
	if m.Source.Postgres || m.Target.Postgres || len(m.copies) == 0 {
		return nil
	}
	rows, errKnown := m.Target.texts(ctx, collation.Query)
	want, errSource := m.Source.defaultCollations(ctx, m.tables.schemas()...)
	have, err := m.Target.defaultCollations(ctx, m.session.home)
	if err = cmp.Or(errKnown, errSource, err); err != nil {
		return err
	}
	m.known, m.substitutes = collation.SetOf(rows), map[string]string{}
	first := want[[2]string{m.tables.schemas()[0]}]
	m.setDefault(ctx, m.tables.schemas()[0], "DATABASE "+m.Target.identifier(m.session.home),
		have[[2]string{m.session.home}], first)
	for _, schema := range m.tables.schemas() {
		if own := want[[2]string{schema}]; own != first {
			m.report.leave(SchemaObject{Kind: "default collation", Name: schema}, "new tables get "+own+" at the source, but "+
				first+" in the target, which has the tables of several databases")
		}
	}
	for _, t := range m.copies {
		m.setDefault(ctx, t.sourceName(), "TABLE "+t.quoted, have[[2]string{t.Schema, t.Name}],
			want[[2]string{t.Table.Database, t.Table.Name}])
		for i := range t.source.list {
			t.source.list[i].collation = m.translate(t.source.list[i].collation)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.substitutes)) {
		m.report.leave(SchemaObject{Kind: "collation", Name: name}, "the target lacks it, and has got "+m.substitutes[name]+
			", which may compare some letters or trailing spaces differently")
	}
	return ctx.Err()
}

func (m *collationMover) translate(name string) string {
	if name == "" {
		return ""
	}
	nearest := cmp.Or(m.known.Nearest(name), name)
	if !collation.Same(name, nearest) {
		m.substitutes[name] = nearest
	}
	return nearest
}

func (m *collationMover) setDefault(ctx context.Context, name, object, have, want string) {
	if want = m.translate(want); want == "" || want == have {
		return
	}
	o := SchemaObject{Kind: "default collation", Name: name}
	statement := "ALTER " + object + " DEFAULT COLLATE " + m.Target.identifier(want)
	if err := m.session.exec(ctx, statement); err != nil {
		m.report.leave(o, fmt.Sprintf("the target has refused it (%v); have an administrator run %s;", err, statement))
	} else {
		m.report.note(o, nil)
	}
}

// compareCollations lists the collations that differ in a schema that must stay as it is. Its
// installer has often taken the default of the target's database. Each engine has another one, so
// only another treatment of letter case blocks the cut-over.
func (m *collationMover) compareCollations(ctx context.Context) error {
	if m.Source.Postgres || m.Target.Postgres {
		return nil
	}
	want, errSource := m.Source.defaultCollations(ctx, m.tables.schemas()...)
	have, err := m.Target.defaultCollations(ctx, m.session.home)
	if err = cmp.Or(errSource, err); err != nil {
		return err
	}
	places := map[[2]string][]string{}
	add := func(name, want, have string) {
		if want != "" && have != "" && !collation.Same(want, have) {
			places[[2]string{want, have}] = append(places[[2]string{want, have}], name)
		}
	}
	for _, schema := range m.tables.schemas() {
		add("the database", want[[2]string{schema}], have[[2]string{m.session.home}])
	}
	for _, t := range m.copies {
		add(t.Name, want[[2]string{t.Table.Database, t.Table.Name}], have[[2]string{t.Schema, t.Name}])
		for _, from := range t.source.list {
			if to := t.target.find(from.name); to != nil {
				add(t.Name+"."+to.name, from.collation, to.collation)
			}
		}
	}
	byNames := func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }
	for _, pair := range slices.SortedFunc(maps.Keys(places), byNames) {
		o, reason := SchemaObject{Kind: "collation", Name: pair[0]}, "the target has "+pair[1]+" in "+firstOf(places[pair])
		if strings.HasSuffix(pair[0], "_ci") == strings.HasSuffix(pair[1], "_ci") {
			m.report.remark(o, reason+", which may compare some letters or trailing spaces differently")
		} else {
			m.report.leave(o, reason+", which treats letter case differently; change it with ALTER DATABASE and ALTER TABLE")
		}
	}
	return nil
}
