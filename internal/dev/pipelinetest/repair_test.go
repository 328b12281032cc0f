package pipelinetest

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// startCopy copies the tables of some statements to PostgreSQL. params end the source's URL.
func startCopy(t *testing.T, source *database, params string, statements ...string) tableRun {
	r := tableRun{tg: newTarget(t, "postgres", source), source: source, node: startNode(t)}
	r.write(statements...)
	r.command("create", "copy", "--from", source.url()+params, "--to", r.tg.url, "--wait")
	return r
}

func (r tableRun) parsedStatus() (status api.PipelineStatus) {
	out, _ := r.pipeline("status", "copy", "--json").Output() // An unhealthy pipeline gives an exit code.
	check(r.t, json.Unmarshal(out, &status))
	checkWording(r.t, status)
	return status
}

func (r tableRun) awaitProblem(code connectors.Code) (problem api.PipelineProblem) {
	r.t.Helper()
	r.await("the problem "+string(code), func() bool {
		problems := r.parsedStatus().Problems
		at := slices.IndexFunc(problems, func(p api.PipelineProblem) bool { return p.Code == string(code) })
		if at >= 0 {
			problem = problems[at]
		}
		return at >= 0
	})
	return problem
}

// loseLog runs statements while the node is down, and then removes them from the source's log.
func (r tableRun) loseLog(statements ...string) {
	r.Kill()
	r.write(statements...)
	r.dropLog(r.source.db)
	r.start()
}

// dropLog needs a connection that may drop slots.
func (r tableRun) dropLog(admin *sql.DB) {
	r.await("the loss of the log", func() bool {
		if r.source.isPostgres() {
			_, err := admin.Exec("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots " +
				"WHERE database='" + r.source.name + "'")
			return err == nil
		}
		r.write("FLUSH BINARY LOGS", "PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY")
		logs, err := r.source.query("SHOW BINARY LOGS")
		return err == nil && len(logs.rows) == 1
	})
}

func TestLostLogIsRepaired(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for kind, series := range map[string]string{"postgres": "generate_series(1, 2000)", "mariadb": "seq_1_to_2000"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			r := startCopy(t, sourceServer(t, kind)(t), "",
				"CREATE TABLE t(id int PRIMARY KEY, v varchar(9) NOT NULL DEFAULT '')",
				"INSERT INTO t(id) SELECT * FROM "+series, "CREATE TABLE without_key(v int)")
			repaired := func(want int64) {
				t.Helper()
				r.requireEqual("copy", r.source, r.tg)
				status := r.parsedStatus()
				repair := status.Tables[0].Proof.LastRepair
				if status.State != api.PipelineStreaming || repair == nil || repair.Rows != want {
					t.Fatalf("the repair is %+v, want %d rows:\n%s", repair, want, r.status())
				}
			}
			r.loseLog("UPDATE t SET v='new' WHERE id<4", "DELETE FROM t WHERE id>1998", "INSERT INTO t VALUES (0, 'a')",
				"INSERT INTO without_key VALUES (1), (1)", "CREATE TABLE u(id int PRIMARY KEY)", "INSERT INTO u VALUES (1)")
			repaired(6)

			r.loseLog("DELETE FROM t WHERE id>=500")
			problem := r.awaitProblem(connectors.CodeRepairUnconfirmed)
			if len(r.rowsOf("t")) != 1999 || !strings.Contains(problem.Fix, "millrace pipeline confirm copy") {
				t.Fatalf("the copy has %d rows, and the problem is %+v", len(r.rowsOf("t")), problem)
			}
			if out := output(t, r.pipeline("verify", "copy", "--repair")); !strings.Contains(string(out), "1499 rows") {
				t.Errorf("the repair prints %s", out)
			}
			r.requireEqual("copy", r.source, r.tg)
		})
	}
}

func TestOversizedRowWaits(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r := startCopy(t, postgresDatabase(t, "REPLICATION"), "?topic.creation.default.max.message.bytes=100000",
		"CREATE TABLE t(id int PRIMARY KEY, body text)", "ALTER TABLE t REPLICA IDENTITY FULL")
	r.write("INSERT INTO t SELECT 7, string_agg(md5(i::text), '') FROM generate_series(1, 10000) i",
		"INSERT INTO t VALUES (8, 'small')")
	problem := r.awaitProblem(connectors.CodeRowTooLarge)
	if text := fmt.Sprint(problem); !strings.Contains(text, "id=7") || !strings.Contains(text, "body has 320000 bytes") {
		t.Errorf("the problem is %s", text)
	}
	if out, err := r.pipeline("wait", "copy", "--timeout", "2s").CombinedOutput(); err == nil {
		t.Errorf("wait succeeds without the row: %s", out)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(r.embeddedKafka().Brokers...))
	check(t, err)
	defer client.Close()
	raise := kmsg.NewPtrIncrementalAlterConfigsRequest()
	limit := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "max.message.bytes", Value: new("1000000")}
	raise.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: r.streamOf("copy"),
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{limit},
	}}
	_, err = raise.RequestWith(t.Context(), client)
	check(t, err)
	r.requireEqual("copy", r.source, r.tg)
}
