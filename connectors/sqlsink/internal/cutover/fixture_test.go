package cutover

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// fixture is a run between two new databases of a shared server. It copies the table t.
type fixture struct {
	*cutoverRun
	t *testing.T
}

// onPostgres runs a script in each database, and reads their catalogs.
func onPostgres(t *testing.T, source, target string) fixture {
	t.Helper()
	create := func(script string) *Pool {
		db, _ := testkit.PostgreSQL(t).Database(t)
		_, err := db.ExecContext(t.Context(), script)
		must(t, err)
		return &Pool{DB: db, Postgres: true}
	}
	return newFixture(t, Databases{Source: create(source), Target: create(target)}, "public")
}

// onMariaDB is like onPostgres.
func onMariaDB(t *testing.T, source, target string) fixture {
	t.Helper()
	create := func(script string) (*Pool, string) {
		db, name := testkit.Database(t, testkit.MariaDB(t))
		for statement := range strings.SplitSeq(script, ";") {
			_, err := db.ExecContext(t.Context(), statement)
			must(t, err)
		}
		return &Pool{DB: db}, name
	}
	from, schema := create(source)
	to, _ := create(target)
	return newFixture(t, Databases{Source: from, Target: to}, schema)
}

func newFixture(t *testing.T, dbs Databases, schema string) fixture {
	t.Helper()
	table := CopiedTable{
		Name:       "t",
		Table:      &record.Table{Database: schema, Name: "t"},
		Definition: &connectors.TableDefinition{},
	}
	sameName := func(_ bool, name string) string { return name }
	r := newRun(Cutover{Databases: dbs, Tables: tableList{table}, ColumnName: sameName, Application: true})
	t.Cleanup(r.session.close)
	must(t, runSteps(t.Context(), r.open, r.readSource))
	return fixture{r, t}
}

// expect compares the values of a query in the target, joined by spaces.
func (f fixture) expect(query, want string) {
	f.t.Helper()
	rows, err := f.Target.texts(f.t.Context(), query)
	must(f.t, err)
	if got := strings.Join(slices.Concat(rows...), " "); got != want {
		f.t.Errorf("%s: got %q, want %q", query, got, want)
	}
}

// expectDifferences compares the names of the objects that the report leaves to the user.
func (f fixture) expectDifferences(want ...string) {
	f.t.Helper()
	var got []string
	objects := slices.Concat(f.report.objects, f.report.rejected)
	for _, o := range objects {
		if o.Reason != "" && !o.Note {
			got = append(got, o.Name)
		}
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("got %+v, want differences in %q", objects, want)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
