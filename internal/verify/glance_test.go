package verify

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/verify/contract"
)

// glancePlace returns a function for the tables of a database that Glance can read.
func (d *database) glancePlace() func(table string) Place {
	plugin, _ := connectors.Lookup("sql")
	db, err := plugin.NewSink().(contract.DatabaseOpener).OpenDatabase(d.t.Context(), connectors.Database{URL: d.url})
	if err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() { _ = db.Close() })
	return func(table string) Place {
		return Place{DB: db.SQL, QueryAll: db.QueryAll, Postgres: db.Postgres, Server: d.kind, Table: table}
	}
}

func always() bool { return true }

// glanceAt returns a report for each comparison that a glance has finished, and nil for the others.
func glanceAt(t *testing.T, list []Options) []*Report {
	reports := make([]*Report, len(list))
	isAnswered := Glance(t.Context(), len(list), func(ctx context.Context, at int, glimpse *Glimpse) {
		o := list[at]
		o.Glance = glimpse
		if report, err := New(o).Run(ctx); err == nil {
			reports[at] = report
		}
	}, always)
	for at := range reports {
		if !isAnswered[at] {
			reports[at] = nil
		}
	}
	return reports
}

// A glance reports only equal tables. All others need their own comparison.
func TestGlance(t *testing.T) {
	const rows = "(1, 'a'), (2, ''), (3, NULL)"
	cases := []struct {
		table, copied string
		// key is the only one that is compared, unless it is empty.
		key     string
		isEqual bool
	}{
		{"same", rows, "", true},
		{"changed", "(1, 'b'), (2, ''), (3, NULL)", "", false},
		{"emptied", "(1, 'a'), (2, NULL), (3, NULL)", "", false},
		{"extra", rows + ", (4, 'a')", "", false},
		{"absent", "", "", false},
		{"same_key", "(1, 'b'), (2, '')", "2", true},
		{"emptied_key", "(2, NULL)", "2", false},
		{"extra_key", "(9, 'a')", "9", false},
		{"last", rows, "", true},
	}
	for _, route := range []struct {
		source, copied string
		// exact has the rows compared in place of their checksums.
		exact bool
	}{{"mysql", "postgres", false}, {"postgres", "mariadb", false}, {"postgres", "mariadb", true}} {
		t.Run(fmt.Sprint(route.source, "-", route.copied, "-", route.exact), func(t *testing.T) {
			source, copied := empty(t, route.source), empty(t, route.copied)
			from, to := source.glancePlace(), copied.glancePlace()
			var list []Options
			for _, c := range cases {
				create := "CREATE TABLE " + c.table + " (id int PRIMARY KEY, v text)"
				insert := "INSERT INTO " + c.table + " VALUES "
				source.exec(create, insert+rows)
				if c.copied != "" {
					copied.exec(create, insert+c.copied)
				}
				o := Options{Source: from(c.table), Copy: to(c.table), Exact: route.exact}
				if c.key != "" {
					id := &change.Field{Name: "id", Type: change.Integer, Value: []byte(c.key)}
					o.Only = slices.Values([]change.Row{{id}})
				}
				list = append(list, o)
			}
			large := Options{Source: from("same"), Copy: to("same"), Exact: route.exact, ChunkRows: 2}
			reports := glanceAt(t, append(list, large))
			for i, c := range cases {
				if got := reports[i]; (got != nil) != c.isEqual {
					t.Errorf("table %s: got %+v", c.table, got)
				} else if got != nil && (got.Rows != run(t, list[i]).Rows || !got.Complete) {
					t.Errorf("table %s: %s", c.table, got.Summary)
				}
			}
			if got := reports[len(cases)]; got != nil {
				t.Errorf("a table of more than a chunk has the report %s", got.Summary)
			}
		})
	}
}

// A function's call that is cancelled ends the function's process, and is not metered.
func TestGlanceCallsStepsOnlyWithAnswerOfCopy(t *testing.T) {
	copied := empty(t, "postgres")
	copied.exec("CREATE TABLE t (k text PRIMARY KEY)", "INSERT INTO t VALUES ('a')")
	calls := 0
	d := &Derived{Key: []string{"k"}, Columns: []record.Column{change.Column("k", "text")}}
	d.Read = func(ctx context.Context, _ string, _ Format, each func(DerivedRow)) (int, error) {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		calls++
		each(DerivedRow{Row: change.Row{{Name: "k", Type: change.Text, Value: []byte("a")}}})
		return 1, nil
	}
	reports := glanceAt(t, []Options{{Source: Place{Derived: d}, Copy: copied.glancePlace()("t"), Key: d.Key}})
	if reports[0] == nil || calls != 1 {
		t.Errorf("got the report %+v after %d calls of the steps, want 1 call", reports[0], calls)
	}
}

// The leader takes a sweep for stuck if it does not hear from it after each stage.
func TestGlanceAsksBetweenStages(t *testing.T) {
	for allowed, want := range []string{"compare ask", "compare ask read ask", "compare ask read ask compare"} {
		var stages []string
		read := func(context.Context, *answer) error {
			stages = append(stages, "read")
			return nil
		}
		asked := 0
		isAnswered := Glance(t.Context(), 1, func(_ context.Context, at int, g *Glimpse) {
			stages = append(stages, "compare")
			_, _ = g.answers.request(question{at, "rows"}, read)
		}, func() bool {
			stages = append(stages, "ask")
			asked++
			return asked <= allowed
		})
		if got := strings.Join(stages, " "); got != want || isAnswered[0] != (allowed == 2) {
			t.Errorf("with %d stages allowed: got %q and the result %v, want %q", allowed, got, isAnswered[0], want)
		}
	}
}

// A comparison may overlook a failed read, as when it looks for the cause of a missing copy.
func TestGlanceRejectsResultsOfFailedReads(t *testing.T) {
	fetches := []func(context.Context, *answer) error{
		func(context.Context, *answer) error { return nil },
		func(context.Context, *answer) error { return errNoGlance },
		func(_ context.Context, a *answer) error { a.isCut = true; return nil },
	}
	got := Glance(t.Context(), len(fetches)+1, func(_ context.Context, at int, g *Glimpse) {
		if at < len(fetches) {
			_, _ = g.answers.request(question{at, "rows"}, fetches[at])
			return
		}
		endless := fmt.Sprint("question ", len(g.answers.known))
		_, _ = g.answers.request(question{at, endless}, fetches[0])
	}, always)
	if want := []bool{true, false, false, false}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
