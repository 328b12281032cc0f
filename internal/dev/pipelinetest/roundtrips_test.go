package pipelinetest

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/distance"
)

// distantURL returns the URL of a database behind a new proxy.
func distantURL(t *testing.T, d *database) (string, *distance.Proxy) {
	proxy, err := distance.Listen(net.JoinHostPort(d.host, d.port))
	check(t, err)
	t.Cleanup(proxy.Close)
	return strings.Replace(d.url(), net.JoinHostPort(d.host, d.port), proxy.Addr(), 1), proxy
}

// TestRoundTrips counts the requests at both ends of a pipeline, for the first change of each table
// and for a comparison. The limits leave room for barriers and surveys, but not for one more request
// for each table.
func TestRoundTrips(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	const tables = 300
	for _, kind := range []string{"postgres", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			source := sourceServer(t, kind)(t)
			r := tableRun{startNode(t), source, newTarget(t, kind, nil)}
			each := func(statement string) {
				for i := range tables {
					r.write(strings.ReplaceAll(statement, "@", fmt.Sprint("t", i)))
				}
			}
			each("CREATE TABLE @ (id int PRIMARY KEY, v varchar(9)); INSERT INTO @ VALUES (1, 'a')")
			if source.isPostgres() {
				r.write("ANALYZE") // the comparison needs an estimate to know that a table is small
			}
			from, atSource := distantURL(t, source)
			to, atTarget := distantURL(t, r.tg.sql)
			r.apply(fmt.Sprintf("{pipeline: copy, sources: [{url: %q}], targets: [{url: %q}], verify: {every: 'off'}}",
				from, to))
			r.wait("copy")
			proxies := map[string]*distance.Proxy{"source": atSource, "target": atTarget}
			count := func(what string, most int, work func()) {
				for _, proxy := range proxies {
					proxy.SetDelay(10 * time.Millisecond)
					proxy.Take()
				}
				work()
				for end, proxy := range proxies {
					got := proxy.Take()
					t.Logf("%s: %d round trips at the %s", what, got.Serial, end)
					if got.Serial > most {
						t.Errorf("want at most %d; the requests begin with\n%s", most, strings.Join(got.Samples, "\n"))
					}
				}
			}
			count("changes", tables/2, func() {
				var updates strings.Builder
				for i := range tables {
					fmt.Fprintf(&updates, "UPDATE t%d SET v='b';", i)
				}
				r.write("BEGIN;" + updates.String() + "COMMIT")
				r.wait("copy")
			})
			count("comparison", tables, func() { output(t, r.pipeline("verify", "copy")) })

			execute(t, r.tg.sql.db, "UPDATE t7 SET v='c'")
			report, err := r.pipeline("verify", "copy").CombinedOutput()
			if err == nil || strings.Count(string(report), "1 changed") != 1 {
				t.Errorf("after a change of the copy, the comparison gives %v:\n%s", err, report)
			}
		})
	}
}
