package pipelinetest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/kafka"
)

// incidentRun is a pipeline with default settings between two private servers.
type incidentRun struct {
	tableRun
	*workload
	t       *testing.T
	servers *sourceServers
	// admin is the superuser of the target's server.
	admin          *database
	broker, secret string
	// alias is the target under another port.
	alias     *database
	usesAlias bool
}

type incident struct {
	name  string
	cause func(*incidentRun)
}

var incidents = []incident{
	{"kill", func(r *incidentRun) { r.whileDown(func() {}) }},
	{"lost log", func(r *incidentRun) { r.whileDown(func() { r.dropLog(r.servers.admin) }) }},
	{"restored source", (*incidentRun).restoreSource},
	{"failover", func(r *incidentRun) { r.failOver(r.IntN(2) == 0) }},
	{"restored target", (*incidentRun).restoreTarget},
	{"emptied target", func(r *incidentRun) { execute(r.t, r.tg.sql.db, "DROP OWNED BY current_user") }},
	{"expired records", func(r *incidentRun) { r.loseRecords(false) }},
	{"deleted topic", func(r *incidentRun) { r.loseRecords(true) }},
	{"lock", (*incidentRun).lockCopy},
	{"read-only target", (*incidentRun).refuseWrites},
	{"rotated password", (*incidentRun).rotatePassword},
	{"edit", (*incidentRun).edit},
}

// TestRandomIncidents runs random statements through a series of incidents. After each, the pipeline
// must recover without a person, and its copy must be equal as soon as it says that it has caught up.
func TestRandomIncidents(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	if *minutes == 0 && *onlySeed == 0 {
		runIncidents(t, "postgres", 1, 5)
		return
	}
	for kind := range strings.SplitSeq(*sourceList, ",") {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			end := time.Now().Add(time.Duration(*minutes * float64(time.Minute)))
			for first := true; first || time.Now().Before(end); first = false {
				seed := cmp.Or(*onlySeed, 1+rand.Uint64N(1e6))
				t.Run(fmt.Sprint(seed), func(t *testing.T) { runIncidents(t, kind, seed, len(incidents)) })
			}
		})
	}
}

func runIncidents(t *testing.T, kind string, seed uint64, count int) {
	r := newIncidentRun(t, kind, seed)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("repeat with -run RandomIncidents -pipelinetest.from %s -pipelinetest.seed %d\n%s", kind, seed,
				strings.Join(r.script[max(0, len(r.script)-60):], "\n"))
		}
	})
	order := r.Perm(len(incidents))[:count]
	r.fill()
	r.applyFile()
	r.recover()
	for _, i := range order {
		t.Log(incidents[i].name)
		r.note(incidents[i].name)
		incidents[i].cause(r)
		r.runStatements(5)
		r.recover()
	}
}

func newIncidentRun(t *testing.T, kind string, seed uint64) *incidentRun {
	r := &incidentRun{t: t, servers: newSourceServers(t, kind), secret: filepath.Join(t.TempDir(), "secret")}
	server := testkit.PostgresInstance(t, targetOption)
	copies := postgresDatabaseOn(t, server, "")
	r.admin = &database{db: open(t, "pgx", server.URL)}
	r.alias, _ = behindProxy(t, copies)
	copies.db.SetMaxIdleConns(0)
	f := &fleet.Fleet{Bin: bin, Dir: t.TempDir()}
	r.tableRun = tableRun{startNodeOf(t, f), r.servers.database, sqlTarget(t, copies)}
	r.broker, r.workload = f.Args[len(f.Args)-1], &workload{generator: newGenerator(seed, r.servers.database), t: t}
	r.setPassword()
	return r
}

const targetOption = "cluster_name = 'target'"

func (r *incidentRun) applyFile() {
	to := r.tg.url
	if r.usesAlias {
		to = r.alias.url()
	}
	text, err := json.Marshal(map[string]any{
		"pipeline": "copy", "steps": stepsOfFile(r.tg.steps), "targets": []any{map[string]any{"url": to}},
		"sources": []any{map[string]any{"url": r.servers.url("${file:" + r.secret + ":password}")}},
	})
	check(r.t, err)
	r.apply(string(text))
}

// recover waits for the pipeline, and compares the copies. It only confirms the repairs that delete much.
func (r *incidentRun) recover() {
	r.t.Helper()
	isUnconfirmed := func(p api.PipelineProblem) bool { return p.Code == string(connectors.CodeRepairUnconfirmed) }
	r.await("the recovery", func() bool {
		if slices.ContainsFunc(r.parsedStatus().Problems, isUnconfirmed) {
			r.note("confirm")
			_ = r.pipeline("verify", "copy", "--repair").Run() // the wait shows the result
		}
		return r.pipeline("wait", "copy", "--timeout", "10s").Run() == nil
	})
	r.requireEqual("copy", r.servers.database, r.tg)
}

// whileDown runs statements and then f, while the node is killed.
func (r *incidentRun) whileDown(f func()) {
	r.runStatements(5)
	r.Kill()
	r.runStatements(10)
	f()
	r.start()
}

func (r *incidentRun) restoreSource() {
	restore := r.servers.snapshot()
	r.runStatements(10)
	r.recover()
	restore()
	r.tables = r.servers.tables(r.t)
	r.setPassword()
}

func (r *incidentRun) failOver(losesCommits bool) {
	if !r.servers.promote() {
		return
	}
	if losesCommits {
		r.note("these statements are lost")
		r.runStatements(10)
		r.recover()
	}
	r.note("the address moves")
	r.servers.moveAddress()
	r.tables = r.servers.tables(r.t)
}

func (r *incidentRun) restoreTarget() {
	restore := testkit.DiskSnapshot(r.t, "postgres", targetOption)
	r.runStatements(10)
	r.recover()
	restore()
	r.recover() // no new change shows the loss
}

// loseRecords deletes records that the sink has not read, or their whole topic.
func (r *incidentRun) loseRecords(wholeTopic bool) {
	ctx := r.t.Context()
	p, err := api.NewClient(r.REST).Pipeline(ctx, "copy")
	check(r.t, err)
	topic, sink := "millrace."+p.Connectors[0].Name, p.Connectors[len(p.Connectors)-1].Name
	output(r.t, r.node.command("connector", "stop", sink))
	r.runStatements(15)
	admin, err := kafka.NewAdmin(ctx, kafka.Config{Brokers: []string{r.broker}})
	check(r.t, err)
	defer admin.Close()
	ends, err := admin.CommittedEnds(ctx, topic)
	if check(r.t, err); wholeTopic {
		check(r.t, admin.DeleteTopic(ctx, topic))
	} else {
		check(r.t, admin.DeleteRecords(ctx, topic, map[int32]int64{0: ends[kafka.TopicPartition{Topic: topic}] - 1}))
	}
	output(r.t, r.pipeline("resume", "copy"))
}

func (r *incidentRun) lockCopy() {
	if len(r.tables) == 0 {
		return
	}
	report, err := r.tg.sql.db.BeginTx(r.t.Context(), nil)
	check(r.t, err)
	_, err = report.Exec("LOCK TABLE " + r.tg.sql.quote(pick(r.generator, r.tables...).name))
	check(r.t, err)
	r.runStatements(15)
	time.Sleep(time.Duration(r.IntN(8)) * time.Second)
	check(r.t, report.Rollback())
}

func (r *incidentRun) refuseWrites() {
	for _, mode := range []string{"on", "off"} {
		execute(r.t, r.admin.db, "ALTER DATABASE "+r.tg.sql.name+" SET default_transaction_read_only="+mode)
		execute(r.t, r.admin.db, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname='"+r.tg.sql.name+"'")
		r.runStatements(15)
	}
}

func (r *incidentRun) rotatePassword() {
	r.servers.password = newUserName()
	r.setPassword()
	r.servers.proxy.Down()
	r.servers.proxy.Up()
}

func (r *incidentRun) setPassword() {
	r.servers.setPassword()
	check(r.t, os.WriteFile(r.secret, []byte("password="+r.servers.password), 0o600))
}

func (r *incidentRun) edit() {
	r.runStatements(5)
	r.usesAlias, r.tg.steps = r.IntN(2) == 0, pick(r.generator, []rowStep{addingStep}, []rowStep{filterStep})
	r.note(r.tg.steps[0].mapping)
	r.applyFile()
}
