package pipelinetest

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

var (
	releasedBin = flag.String("pipelinetest.release", "", "millrace of a release, with millrace-iceberg beside it")
	newArchive  = flag.String("pipelinetest.store", "", "store the data of -pipelinetest.release in this new archive")
)

// TestStoredByVersion3 continues the pipelines of the third release from their stored data, which
// the README beside the archive describes.
func TestStoredByVersion3(t *testing.T) { continueStored(t, "version-3") }

func TestStoredByVersion4(t *testing.T) { continueStored(t, "version-4") }

func TestStoredByVersion5(t *testing.T) { continueStored(t, "version-5") }

func TestStoredByVersion6(t *testing.T) { continueStored(t, "version-6") }

func continueStored(t *testing.T, version string) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	u := newUpgrade(t, unpackRelease(t, version+"/data.tar.gz"), "mariadb")
	u.restoreServers()
	u.continueWith(bin)
}

// TestUpgrade runs pipelines with a release, kills the node, and continues with today's program on
// the same servers.
func TestUpgrade(t *testing.T) {
	if *releasedBin == "" {
		t.Skip("SKIP: needs the programs of a release; make test-upgrade runs it")
	}
	for _, source := range []string{"mariadb", "postgres"} {
		t.Run(source, func(t *testing.T) {
			u := newUpgrade(t, t.TempDir(), source)
			u.beginWith(*releasedBin)
			if *newArchive != "" && source == "mariadb" {
				u.store(*newArchive)
			}
			u.continueWith(bin)
		})
	}
}

const (
	// reloadedRows and the rate of loads make a reload last long enough for a kill.
	reloadedRows, rowsPerSecond = 400, "20"
	// witnessID is the row that the test changes in copies. Only another load would undo that.
	witnessID = "1"
	// staleID is a row that only the end of a reload removes from copies.
	staleID = "5"
)

var (
	upgradedPipelines = []string{"mirror", "history", "shards", "sums"}
	// upgradedTables are copied one to one, to all targets.
	upgradedTables = []string{"orders", "held", "reloaded", "versions"}
	plainTables    = []string{"plain", "plain_reloaded"}
)

// report is what the release has last told about its cluster.
type report struct {
	History *api.Changes
	// Comparisons are those of the pipeline mirror.
	Comparisons []*api.TableProof
}

func (u *upgrade) write(script string, tables ...string) {
	u.t.Helper()
	for _, name := range tables {
		execute(u.t, u.source.db, strings.ReplaceAll(script, "{t}", name))
	}
}

func (u *upgrade) command(args ...string) string {
	u.t.Helper()
	return string(output(u.t, exec.Command(u.fleet.Bin, append(args, "--url", u.REST)...)))
}

func (u *upgrade) waitForPipelines() {
	u.t.Helper()
	ctx, cancel := context.WithTimeout(u.t.Context(), *waitLimit)
	defer cancel()
	for _, name := range upgradedPipelines {
		check(u.t, waitPatiently(ctx, u.client(), name))
	}
}

// beginWith runs a release until its tables are in all states, and kills it.
func (u *upgrade) beginWith(program string) {
	for _, name := range slices.Concat(upgradedTables, plainTables, []string{"part_s1", "part_s2", "sales"}) {
		rows := 20
		if strings.HasSuffix(name, "reloaded") {
			rows = reloadedRows
		}
		u.write(createTable+"; "+firstRows(rows), name)
	}
	u.launch(program)
	u.createPipelines()
	u.createPlainConnectors()
	u.waitForPipelines()
	u.write("UPDATE {t} SET label = 'second' WHERE id = 6; DELETE FROM {t} WHERE id = 4",
		"orders", "versions", "sales", "plain")
	u.write("ALTER TABLE {t} ADD added int DEFAULT 7", "orders", "versions", "part_s1", "plain")
	u.write("ALTER TABLE {t} RENAME COLUMN extra TO renamed", "orders")
	u.write("ALTER TABLE {t} DROP COLUMN added", "orders")
	u.waitForPipelines()
	u.awaitPlainCopies()
	_ = run(u.pipeline("verify", "mirror")) // Only the stored results matter here.

	u.command("pipeline", "table", "pause", "mirror", "held")
	u.awaitTable("held", func(tbl api.PipelineTable) bool { return tbl.State == api.TablePaused })
	u.write("UPDATE {t} SET n = 0 WHERE id > 15; "+addColumn[0]+"; DELETE FROM {t} WHERE id = 4", "held")
	u.interruptReloads()
}

func (u *upgrade) sourceSettings() map[string]string {
	keys := lastingTopics()
	keys["snapshot.max.rows.per.second"], keys["incremental.snapshot.chunk.size"] = rowsPerSecond, "10"
	return keys
}

// lastingTopics returns the keys of a source whose stored topics must outlast any retention.
func lastingTopics() map[string]string {
	return map[string]string{
		"topic.creation.default.retention.ms": "-1",
		"topic.creation.default.partitions":   "1", "topic.creation.default.replication.factor": "1",
	}
}

func (u *upgrade) createPipelines() {
	spec := func(name string, tables ...string) api.PipelineSpec {
		s := api.PipelineSpec{Name: name, Tables: tables, Verify: &api.VerifySettings{Every: "off"}}
		s.Sources = []api.PipelineSource{{URL: u.sourceURL(), Config: u.sourceSettings()}}
		for _, kind := range slices.Sorted(maps.Keys(u.targets)) {
			s.Targets = append(s.Targets, api.PipelineTarget{Name: kind, URL: u.targets[kind].url})
		}
		return s
	}
	mirror, history := spec("mirror", "orders*", "held", "reloaded"), spec("history", "versions")
	merged, sums := spec("shards", "part_*"), spec("sums", "sales")
	shape("history")(&history, "")
	mergeShards(&merged, "")
	sums.Targets = []api.PipelineTarget{{URL: u.targets["postgres"].url}}
	sums.Steps = []api.PipelineStep{{Config: map[string]string{
		"aggregate.table": "sales", "aggregate.by": "extra", "aggregate.sum": "n", "aggregate.into": "totals",
	}}}
	for _, s := range []api.PipelineSpec{mirror, history, merged, sums} {
		check(u.t, u.applySpec(s))
	}
}

// createPlainConnectors copies tables through a topic each, with table events.
func (u *upgrade) createPlainConnectors() {
	source := u.sourceSettings()
	maps.Copy(source, map[string]string{
		"connector.class": "mysql", "database.hostname": "127.0.0.1", "database.port": "${env:MARIADB_PORT}",
		"database.user": "reader", "database.password": password, "topic.prefix": "plain",
		"table.include.list": u.source.schema() + `\.plain.*`, "table.events.enabled": "true",
		"topic.creation.default.partitions": "2",
	})
	if u.source.isPostgres() {
		source["connector.class"], source["database.port"] = "postgres", "${env:POSTGRES_PORT}"
		source["database.dbname"] = u.source.name
	}
	configs := map[string]map[string]string{"plain": source}
	for kind, scheme := range map[string]string{"postgres": "postgres", "mariadb": "mysql"} {
		configs["plain-"+kind] = map[string]string{
			"connector.class": "sql", "connection.url": scheme + strings.TrimPrefix(u.targets[kind].url, kind),
			"topics":           strings.ReplaceAll("plain.S.plain,plain.S.plain_reloaded", "S", u.source.schema()),
			"schema.evolution": "evolve", "truncate.enabled": "true",
		}
	}
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		_, err := u.client().Create(u.t.Context(), name, configs[name])
		check(u.t, err)
	}
}

// interruptReloads kills the node in the middle of two reloads.
func (u *upgrade) interruptReloads() {
	if !u.source.isPostgres() { // PostgreSQL logs every delete.
		execute(u.t, u.unlogged(u.source.name),
			"DELETE FROM reloaded WHERE id = "+staleID+"; DELETE FROM plain_reloaded WHERE id = "+staleID)
	}
	u.tamper("before", "reloaded", "plain_reloaded")
	u.command("pipeline", "table", "reload", "mirror", "reloaded")
	u.command("connector", "snapshot", "plain", u.source.schema()+".plain_reloaded")
	u.awaitTable("reloaded", func(tbl api.PipelineTable) bool { return tbl.State == api.TableReloading })
	testkit.Eventually(u.t, *waitLimit, "the reloads have passed the witness", func() error {
		return u.checkWitnesses("secret", "reloaded", "plain_reloaded")
	})
	text, err := json.Marshal(u.currentReport())
	check(u.t, err)
	u.awaitTable("reloaded", func(tbl api.PipelineTable) bool { return tbl.State == api.TableReloading })
	u.Kill()
	check(u.t, os.WriteFile(filepath.Join(u.dir, "report.json"), text, 0o600))
}

func (u *upgrade) currentReport() (r report) {
	status, err := u.client().PipelineStatus(u.t.Context(), "mirror")
	check(u.t, err)
	for _, tbl := range status.Tables {
		if strings.HasSuffix(tbl.Table, ".orders") && tbl.Proof != nil && tbl.Proof.Result == "equal" {
			r.Comparisons = append(r.Comparisons, tbl.Proof)
		}
	}
	r.History, err = u.client().Changes(u.t.Context(), api.ChangesQuery{})
	check(u.t, err)
	return r
}

// awaitTable waits until a table of the pipeline mirror meets a condition in all targets.
func (u *upgrade) awaitTable(name string, condition func(api.PipelineTable) bool) {
	u.t.Helper()
	testkit.Eventually(u.t, *waitLimit, "the state of "+name, func() error {
		status, err := u.client().PipelineStatus(u.t.Context(), "mirror")
		if err != nil {
			return err
		}
		met := 0
		for _, tbl := range status.Tables {
			if strings.HasSuffix(tbl.Table, "."+name) && condition(tbl) {
				met++
			}
		}
		if met != len(u.targets) {
			return fmt.Errorf("%+v", status)
		}
		return nil
	})
}

// tamper changes the witness in the SQL copies of tables. A source's load reaches all of its
// targets.
func (u *upgrade) tamper(value string, tables ...string) {
	for _, kind := range []string{"postgres", "mariadb"} {
		for _, name := range tables {
			execute(u.t, u.targets[kind].sql.db,
				fmt.Sprintf("UPDATE %s SET %s = '%s' WHERE id = %s", name, witnessColumn(name), value, witnessID))
		}
	}
}

func witnessColumn(table string) string {
	if table == "orders" {
		return "renamed"
	}
	return "extra"
}

func (u *upgrade) checkWitnesses(want string, tables ...string) error {
	var failures []error
	for _, kind := range []string{"postgres", "mariadb"} {
		for _, name := range tables {
			got, err := u.targets[kind].sql.query(
				fmt.Sprintf("SELECT DISTINCT %s v FROM %s WHERE id = %s", witnessColumn(name), name, witnessID))
			if values := valuesOf(got.rows, "v"); !slices.Equal(values, []string{want}) {
				failures = append(failures, err, fmt.Errorf("the witness of %s in %s is %q, want %q", name, kind, values, want))
			}
		}
	}
	return errors.Join(failures...)
}

// continueWith starts a program on the release's data. All copies must end equal, and no table may
// be loaded again.
func (u *upgrade) continueWith(program string) {
	t := u.t
	copies := slices.Concat(upgradedTables, plainTables, []string{"part"})
	u.tamper("witness", copies...)
	u.write("UPDATE {t} SET label = 'meanwhile' WHERE id = 7; DELETE FROM {t} WHERE id = 8",
		slices.Concat(upgradedTables, plainTables, []string{"part_s2", "sales"})...)
	u.launch(program)
	u.checkReport()
	u.awaitTable("held", func(tbl api.PipelineTable) bool { return tbl.State == api.TablePaused })
	u.command("pipeline", "table", "resume", "mirror", "held")
	u.waitForPipelines()
	if err := u.checkWitnesses("witness", copies...); err != nil {
		t.Errorf("the upgrade has loaded a table again: %v", err)
	}

	// The dropped column's name is needed again, and the second shard gets the column of the first.
	u.write("ALTER TABLE {t} ADD added int DEFAULT 8", "orders", "part_s2")
	u.write("ALTER TABLE {t} RENAME COLUMN added TO later", "versions", "held")
	u.write("ALTER TABLE {t} ADD later int", "plain")
	u.write(createTable+"; "+firstRows(3), "orders_new")
	for _, tbl := range u.source.tables(t) {
		u.write(lateWrites, tbl.name)
	}
	u.waitForPipelines()
	testkit.Eventually(t, *waitLimit, "the plain copies have the last row", u.checkLateRows)
	// The release's source also reloads a table if it renames a column, or adds a dropped one again.
	if err := u.checkWitnesses("witness", "reloaded", "part", "plain", "plain_reloaded"); err != nil {
		t.Errorf("a change after the upgrade has loaded a table again: %v", err)
	}
	u.tamper("secret", copies...)
	u.awaitPlainCopies()
	u.checkCopies()
	ledger := u.command("verify", "topic", "plain."+u.source.schema()+".plain")
	if !strings.Contains(ledger, "0 missing, 0 extra") {
		t.Errorf("the ledger: %s", ledger)
	}
}

// checkReport checks that the history and the comparisons of the release remain.
func (u *upgrade) checkReport() {
	text, err := os.ReadFile(filepath.Join(u.dir, "report.json"))
	check(u.t, err)
	want, err := parseJSON[report](text)
	if check(u.t, err); len(want.Comparisons) == 0 || len(want.History.Changes) == 0 {
		u.t.Fatalf("the release's report is incomplete: %s", text)
	}
	testkit.Eventually(u.t, *waitLimit, "the history and the comparisons are those of the release", func() error {
		got := u.currentReport()
		got.History.Changes = got.History.Changes[max(0, len(got.History.Changes)-len(want.History.Changes)):]
		if diff := cmp.Diff(want, got); diff != "" {
			return fmt.Errorf("the release (-) and this version (+):\n%s", diff)
		}
		return nil
	})
}

func (u *upgrade) checkLateRows() error {
	for _, kind := range []string{"postgres", "mariadb"} {
		for name, copied := range u.targets[kind].read(plainTables) {
			if !slices.Contains(valuesOf(copied.rows, "label"), name+lateLabel) {
				return fmt.Errorf("%s in %s lacks it", name, kind)
			}
		}
	}
	return nil
}

// compareCopies compares the source's tables of these names with the current rows of their copies.
func (u *upgrade) compareCopies(kind string, names []string, copies map[string]content) error {
	for _, tbl := range u.source.tables(u.t) {
		if !slices.Contains(names, tbl.name) {
			continue
		}
		original, err := u.source.query("SELECT * FROM " + tbl.name)
		check(u.t, err)
		copied := copies[tbl.name]
		if strings.HasPrefix(tbl.name, "part_") {
			copied = shardOf(copies["part"], tbl.name)
		}
		if err := compare(tbl, original, currentRows(copied), mappings{}); err != nil {
			return fmt.Errorf("%s in %s: %w", tbl.name, kind, err)
		}
	}
	return nil
}

// awaitPlainCopies polls, because only pipelines have a command that waits.
func (u *upgrade) awaitPlainCopies() {
	for _, kind := range []string{"postgres", "mariadb"} {
		testkit.Eventually(u.t, *waitLimit, "the plain copies are equal", func() error {
			return u.compareCopies(kind, plainTables, u.targets[kind].read(plainTables))
		})
	}
}

func (u *upgrade) checkCopies() {
	for kind, tg := range u.targets {
		copies := tg.read(slices.Concat(upgradedTables, []string{"orders_new", "part"}))
		for _, name := range slices.Concat(upgradedTables, []string{"orders_new", "part_s1", "part_s2"}) {
			if err := u.compareCopies(kind, []string{name}, copies); err != nil {
				u.t.Error(err)
			}
		}
		past := valuesOf(copies["versions"].rows, "label")
		for _, label := range []string{"versions 4", "versions 6", "versions 7", "versions 2"} {
			if !slices.Contains(past, label) {
				u.t.Errorf("the history in %s lacks the version %q", kind, label)
			}
		}
	}
	want, err := u.source.query("SELECT extra, count(*) AS row_count, sum(n) AS sum_n FROM sales GROUP BY extra")
	check(u.t, err)
	totals := table{columns: []column{{"extra", "text"}, {"row_count", "bigint"}, {"sum_n", "decimal"}}}
	if err := compare(totals, want, u.targets["postgres"].read([]string{"totals"})["totals"], mappings{}); err != nil {
		u.t.Errorf("totals: %v", err)
	}
	for _, name := range upgradedPipelines {
		status, err := u.client().PipelineStatus(u.t.Context(), name)
		if check(u.t, err); status.State != "streaming" {
			u.t.Errorf("%s is %s: %+v", name, status.State, status.Problems)
		}
	}
}
