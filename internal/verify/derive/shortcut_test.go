package derive

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	_ "github.com/millrace/millrace/connectors/mysqlcdc"
	_ "github.com/millrace/millrace/connectors/postgrescdc"
	_ "github.com/millrace/millrace/connectors/sqlsink"
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/pairing"
	"github.com/millrace/millrace/worker"
	"github.com/millrace/millrace/worker/pipe"
)

// workerMapping implements Runtime and Function with the worker's mappings, as a node does.
type workerMapping struct{ function pipe.Function }

func (workerMapping) Open(ctx context.Context, keys map[string]string, _ bool) (Function, error) {
	f, err := worker.OpenMapping(ctx, &api.NodeRun{Name: "mapping", Config: keys})
	return workerMapping{f}, err
}

func (m workerMapping) Apply(ctx context.Context, in []api.NodeMessage) ([]api.NodeOutcome, error) {
	return worker.ApplyStep(ctx, m.function, in)
}

func (workerMapping) GetsDeletes() bool { return false }

func (workerMapping) IsCurrent() bool { return true }

func (m workerMapping) Close() { _ = m.function.Close() }

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newDatabase(t testing.TB, kind string) *url.URL {
	if kind == "postgres" {
		server := testkit.PostgreSQL(t)
		_, name := server.Database(t)
		at, err := url.Parse(server.WithDatabase(name))
		check(t, err)
		return at
	}
	server := map[string]func(testing.TB) testkit.Server{"mysql": testkit.MySQL, "mariadb": testkit.MariaDB}[kind](t)
	_, name := testkit.Database(t, server)
	user := url.UserPassword(server.User, server.Password)
	return &url.URL{Scheme: "mysql", User: user, Host: server.Addr, Path: "/" + name}
}

// copies has a source with the table people, and a database for its copies.
type copies struct {
	from, to *pairing.End
	tables   []connectors.SurveyedTable
	columns  string
}

func newCopies(t testing.TB, source, target, key string, rows int, config map[string]string) copies {
	at := newDatabase(t, source)
	config["database.password"], _ = at.User.Password()
	config["database.hostname"], config["database.port"] = at.Hostname(), at.Port()
	config["database.user"], config["name"], config["topic.prefix"] = at.User.Username(), "shop", "shop"
	plugin, _ := connectors.Lookup("postgres")
	if source == "postgres" {
		config["database.dbname"] = at.Path[1:]
	} else {
		plugin, _ = connectors.Lookup("mysql")
		config["database.include.list"] = at.Path[1:]
	}
	c := copies{columns: "id " + key + " PRIMARY KEY, n int, email varchar(80), phone text, total decimal(9,2), born date"}
	var err error
	c.from, err = pairing.OfConnector(plugin, config, "source")
	check(t, err)
	c.to, err = pairing.OfURL(newDatabase(t, target).String(), connectors.KindSink)
	check(t, err)
	for _, end := range []*pairing.End{c.from, c.to} {
		check(t, end.Connect(t.Context()))
		t.Cleanup(end.Close)
	}
	values := make([]string, rows)
	for i := range values {
		email := fmt.Sprintf("'zoë%d@example.org'", i)
		if i%100 == 50 {
			email = []string{"NULL", "''", "'x '"}[i/100%3]
		}
		values[i] = fmt.Sprintf("('%d',%[1]d,%s,'555-%04[1]d',%[1]d.50,'2000-01-%02[3]d')", i, email, i%28+1)
	}
	name := "people"
	if source != "postgres" {
		name = at.Path[1:] + ".people"
	}
	execute(t, c.from, "CREATE TABLE %s (%s)", name, c.columns)
	execute(t, c.from, "INSERT INTO %s VALUES %s", name, strings.Join(values, ","))
	survey, err := c.from.Survey(t.Context())
	check(t, err)
	c.tables = survey.Tables
	return c
}

func execute(t testing.TB, on *pairing.End, format string, args ...any) {
	t.Helper()
	_, err := on.DB.SQL.ExecContext(t.Context(), fmt.Sprintf(format, args...))
	check(t, err)
}

// through calls run with the results of mappings, which semicolons separate.
func (c copies) through(t testing.TB, mappings string, run func(*verify.Derived) (*verify.Report, error)) Comparison {
	var steps []definition.Step
	for text := range strings.SplitSeq(mappings, ";") {
		steps = append(steps, definition.Step{Label: "step", Keys: map[string]string{transform.Mapping: text}})
	}
	engine, name := Engine{Runtime: workerMapping{}, Dir: t.TempDir()}, nameOf(c.tables[0].Table)
	defer engine.Close()
	result, err := engine.Route(c.from, c.tables, steps).Compare(t.Context(), name, name, run)
	check(t, err)
	return result
}

// load writes the results of mappings to a new table.
func (c copies) load(t testing.TB, table, mappings string) {
	var rows []string
	c.through(t, mappings, func(d *verify.Derived) (*verify.Report, error) {
		rows = nil
		_, err := d.Read(t.Context(), "", verify.Format{}, func(r verify.DerivedRow) {
			values := strings.Fields("id n email phone total born added")
			for i, name := range values {
				values[i] = "NULL"
				if f := r.Row.Get(name); f.GetType() != change.Null {
					values[i] = "'" + string(f.Value) + "'"
				}
			}
			if !r.Failed {
				rows = append(rows, "("+strings.Join(values, ",")+")")
			}
		})
		return &verify.Report{}, err
	})
	execute(t, c.to, "CREATE TABLE %s (%s, added text)", table, c.columns)
	execute(t, c.to, "INSERT INTO %s VALUES %s", table, strings.Join(rows, ","))
}

// compare returns a summary and the differences, and the number of rows that the steps have got in
// the last attempt. With exact, all rows pass through the steps.
func (c copies) compare(t testing.TB, table, mappings string, chunk int, exact bool) (found []string, passed int) {
	pairs, err := pairing.Pairs(t.Context(), c.from, c.to, c.tables)
	check(t, err)
	pairs[0].UseCopy(table)
	result := c.through(t, mappings, func(d *verify.Derived) (*verify.Report, error) {
		pair := pairs[0]
		if passed = 0; d != nil {
			read := d.Read
			d.Read = func(ctx context.Context, where string, f verify.Format, each func(verify.DerivedRow)) (int, error) {
				n, err := read(ctx, where, f, each)
				passed += n
				return n, err
			}
			pair = pair.Through(d)
		}
		o := verify.Options{ChunkRows: chunk, Exact: exact, Settle: time.Millisecond}
		return verify.New(pair.Options(o)).Run(t.Context())
	})
	r := result.Report
	for _, d := range r.Differences {
		found = append(found, fmt.Sprint(d.Kind, " ", d.Name(), " ", len(d.Columns)))
	}
	slices.Sort(found)
	return append(found, fmt.Sprint(r.Rows, r.NotCompared, r.Gaps, result.Failing)), passed
}

var shortcutMappings = []string{
	`row.change("email", sha256(row.email)).change("phone", "it is *?")`,
	`row.change("email", "***").without("phone")`,
	`row.n % 2 == 0 && row.total >= 0.5;row.change("email", row.email.substring(0, 3) + "…")`, // fails for some rows
	`row.change("email", sha256(row.email));row.change("email", sha256("salt" + row.email)).without("born")`,
	`row.change("email", sha256(row.phone)).change("total", 0).change("born", null)`,
	`row.rename("phone", "added").change("email", row.born).change("total", decimal(row.total * 1.19, 2))`,
	`row.n > 900 ? row.with({"added": table, "email": "-"}) : row.change("email", "*").without("phone")`,
}

// The shortcut finds the same differences as the steps, and passes few rows to them.
func TestShortcutAgreesWithSteps(t *testing.T) {
	testkit.Integration(t, "database servers")
	const rows = 1000
	for _, ends := range [][3]string{
		{"postgres", "mariadb", "int"},
		{"mariadb", "postgres", "varchar(9)"},
		{"mysql", "postgres", "int"},
		{"postgres", "postgres", "int"},
		{"mariadb", "mysql", "int"},
	} {
		t.Run(strings.Join(ends[:], "-"), func(t *testing.T) {
			t.Parallel()
			c := newCopies(t, ends[0], ends[1], ends[2], rows, map[string]string{})
			for i, mappings := range shortcutMappings {
				table, seed := fmt.Sprint("copy", i), rand.Uint64()
				c.load(t, table, mappings)
				damaged := c.damage(t, table, rows, seed)
				want, _ := c.compare(t, table, mappings, 50, true)
				got, passed := c.compare(t, table, mappings, 50, false)
				if !slices.Equal(got, want) || len(got) != damaged+1 || passed > rows/4 {
					t.Errorf("%s, seed %d: the steps got %d rows\n got %q\nwant %q", mappings, seed, passed, got, want)
				}
			}
		})
	}
}

// damage changes random rows that all mappings keep, and returns their number.
func (c copies) damage(t *testing.T, table string, rows int, seed uint64) int {
	damages := []string{
		"UPDATE %s SET email = 'zoë%d@example.org' WHERE n = %[2]d", // the clear value
		"UPDATE %s SET email = repeat('a', 64) WHERE n = %d",        // the hash of an older value
		"UPDATE %s SET email = NULL WHERE n = %d",
		"UPDATE %s SET n = -1 WHERE n = %d",
		"DELETE FROM %s WHERE n = %d",
		"INSERT INTO %s (id) VALUES ('%d0000')",
	}
	for i, at := range rand.New(rand.NewPCG(seed, 0)).Perm(rows / 20)[:len(damages)] {
		execute(t, c.to, damages[i], table, at*20+2)
	}
	return len(damages)
}

// The table has the clear values of a column that the source connector masks.
func TestShortcutLeavesMasksOfSourceToSteps(t *testing.T) {
	testkit.Integration(t, "database servers")
	c := newCopies(t, "postgres", "postgres", "int", 400, map[string]string{"column.truncate.to.8.chars": ".*phone"})
	execute(t, c.from, "UPDATE people SET phone = 'a long secret' WHERE id = 399")
	const mask = `row.change("email", "***")`
	c.load(t, "leaky", mask)
	execute(t, c.to, "UPDATE leaky SET phone = 'a long secret' WHERE id = 399")
	if got, _ := c.compare(t, "leaky", mask, 50, false); got[0] != "changed id=399 1" {
		t.Errorf("found %q", got)
	}
}

// BenchmarkCompare compares equal tables of 100,000 rows.
func BenchmarkCompare(b *testing.B) {
	c := newCopies(b, "postgres", "postgres", "int", 100_000, map[string]string{})
	execute(b, c.from, "ANALYZE people")
	for _, mask := range [][2]string{
		{"plain", "row"},
		{"constant", `row.change("email", "***")`},
		{"hash", `row.change("email", sha256(row.email))`},
		{"partial", `row.change("phone", row.phone.substring(0, 3) + "***")`},
		{"steps", `row.change("email", "***")`},
	} {
		b.Run(mask[0], func(b *testing.B) {
			c.load(b, "of_"+mask[0], mask[1])
			execute(b, c.to, "ANALYZE of_%s", mask[0])
			for b.Loop() {
				c.compare(b, "of_"+mask[0], mask[1], 0, mask[0] == "steps")
			}
		})
	}
}
