package systest

import (
	"fmt"
	"maps"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// The status, doctor, the metrics, the overview and the trail of a key agree on what is wrong.
func TestHealthIsShownEverywhere(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs servers; make test runs it")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	_, c := nodes(t, 1, "--embedded-kafka", "127.0.0.1:0")
	src := sideOf(t, "mariadb", "p")
	src.exec(ctx, t, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1),(2)",
		"CREATE TABLE child (id int PRIMARY KEY, t int, FOREIGN KEY (t) REFERENCES t (id) ON DELETE CASCADE)")
	create(ctx, t, c, "from", src.source)
	topic := "p." + src.name + ".t"
	for name, more := range map[string]map[string]string{
		"fails": {},
		"drops": {"errors.tolerance": "all"},
		"keeps": {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "aside"},
	} {
		dst := sideOf(t, "postgres", "")
		dst.exec(ctx, t, "CREATE TABLE t (id int PRIMARY KEY CHECK (id < 0))")
		config := map[string]string{
			"connector.class": "sql", "topics": topic, "connection.url": dst.url,
			"errors.deadletterqueue.topic.replication.factor": "1",
		}
		maps.Copy(config, more)
		create(ctx, t, c, name, config)
	}
	// shows waits until a command, or a path of REST, shows all texts.
	shows := func(where string, texts ...string) {
		t.Helper()
		testkit.Eventually(t, time.Minute, where, func() error {
			var out string
			if strings.HasPrefix(where, "/") {
				_, body := do(t, c.URL, "GET", where, "", "")
				out = body
			} else {
				b, _ := exec.CommandContext(ctx, bin, append(strings.Fields(where), "--url", c.URL)...).CombinedOutput()
				out = string(b)
			}
			for _, text := range texts {
				if !strings.Contains(out, text) {
					return fmt.Errorf("no %q in:\n%s", text, out)
				}
			}
			return nil
		})
	}
	child := src.name + ".child"
	shows("connector status from", "warning: ", child, "  fix: ")
	shows("connector status keeps", "has rejected 2 records", "millrace dlq show keeps")
	shows("connector list", "has findings", "has rejected records")
	shows("doctor", "warning: connector from", child, "error: connector fails: Task 0 has failed",
		"connector drops: Task 0 has rejected and dropped 2", "2 dead letters of keeps")
	shows("/connectors/from/status", child)
	shows("/millrace/v1/overview", child, "has rejected 2 records")
	shows("/metrics", `millrace_cluster_problems{connector="from",kind="finding"} 1`,
		`millrace_cluster_problems{connector="keeps",kind="rejected"} 1`)
	shows("/millrace/v1/records/"+topic+"/trail?key=1", "Connector keeps has rejected the newest record",
		"Connector drops has dropped records")

	src.exec(ctx, t, "INSERT INTO t VALUES (3),(4),(5)")
	testkit.Eventually(t, time.Minute, "the lag of the failed sink counts new records", func() error {
		if lag, _ := value(metricsOf(t, c.URL), `millrace_task_lag_records{connector="fails",task="0"}`); lag < 5 {
			return fmt.Errorf("the lag is %v", lag)
		}
		return nil
	})
}
