package pipelinetest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// undoRun copies 200 orders, whose state is "paid", into several targets.
type undoRun struct {
	tableRun
	targets []target
	// keys are further keys of the pipeline's file.
	keys string
}

var tableTargets = []string{"postgres", "mysql", "clickhouse", "mongodb", "opensearch", "iceberg"}

func startUndo(t *testing.T, source string, kinds ...string) undoRun {
	r := undoRun{node: startNode(t), source: sourceServer(t, source)(t)}
	r.begin(kinds)
	return r
}

func (r *undoRun) begin(kinds []string) {
	r.write("CREATE TABLE orders (id int PRIMARY KEY, state varchar(9))")
	r.insert(1, 200, "paid")
	for _, kind := range kinds {
		r.targets = append(r.targets, newLifeTarget(r.t, kind))
	}
	r.edit(r.keys)
}

// edit applies the pipeline with further keys, and waits for the copies.
func (r undoRun) edit(keys string) {
	r.t.Helper()
	r.keys = keys
	r.applyAgain()
	r.wait("copy")
}

func (r undoRun) applyAgain() (plan string) {
	r.t.Helper()
	return r.apply(r.file())
}

func (r undoRun) file() string {
	var targets []string
	for _, tg := range r.targets {
		targets = append(targets, fmt.Sprintf("{name: %s, url: %q}", tg.kind, tg.url))
	}
	return fmt.Sprintf("{pipeline: copy, sources: [{url: %q}], targets: [%s], %s}",
		r.source.url(), strings.Join(targets, ", "), r.keys)
}

func (r undoRun) insert(first, last int, state string) {
	var rows []string
	for id := first; id <= last; id++ {
		rows = append(rows, fmt.Sprintf("(%d, '%s')", id, state))
	}
	r.write("INSERT INTO orders (id, state) VALUES " + strings.Join(rows, ", "))
}

// requireStates reads each copy once. want has the number of rows for each state.
func (r undoRun) requireStates(when string, want map[string]int) {
	r.t.Helper()
	for _, tg := range r.targets {
		got := map[string]int{}
		for _, order := range tg.read([]string{"orders"})["orders"].rows {
			got[plainText(order["state"])]++
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			r.t.Fatalf("%s: %s has %v, want %v:\n%s", when, tg.kind, got, want, r.status())
		}
	}
}

// awaitSaved waits until each target's latest incident has a number of saved rows, and returns its tables.
func (r undoRun) awaitSaved(rows int64) (latest []api.SavedRows) {
	r.t.Helper()
	r.await(fmt.Sprint(rows, " saved rows in each target"), func() bool {
		all := r.parsedStatus().SavedRows
		latest = slices.DeleteFunc(slices.Clone(all), func(s api.SavedRows) bool {
			return s.Incident != all[len(all)-1].Incident || s.Rows != rows
		})
		return len(latest) == len(r.targets)
	})
	return latest
}

// awaitDropped waits until no rows are saved, and checks that the SQL targets have no table of them.
func (r undoRun) awaitDropped() {
	r.t.Helper()
	r.await("the end of the saved rows", func() bool { return len(r.parsedStatus().SavedRows) == 0 })
	for _, tg := range r.targets {
		isSaved := func(tbl table) bool { return strings.Contains(tbl.name, "__saved_") }
		if tg.sql != nil && slices.ContainsFunc(tg.sql.tables(r.t), isSaved) {
			r.t.Fatalf("%s still has saved rows: %v", tg.kind, tg.sql.tables(r.t))
		}
	}
}

// awaitQuestions waits until each target asks about a number of tables. An answer covers no later question.
func (r undoRun) awaitQuestions(tables int) {
	r.t.Helper()
	r.await(fmt.Sprint(tables, " questions in each target"), func() bool {
		return strings.Count(string(r.status()), "To keep its rows") == tables*len(r.targets)
	})
}

// restoreLastNight loses 20 orders and 10 payments. That is too little for a question.
func (r undoRun) restoreLastNight() []api.SavedRows {
	r.t.Helper()
	r.loseLog("DELETE FROM orders WHERE id > 180", "UPDATE orders SET state = 'open' WHERE id <= 10")
	saved := r.awaitSaved(30)
	r.wait("copy")
	r.requireStates("repaired", map[string]int{"open": 10, "paid": 170})
	return saved
}

func (r undoRun) undoAndGoOn() {
	saved := r.restoreLastNight()
	for _, s := range saved {
		tg := r.targets[slices.IndexFunc(r.targets, func(tg target) bool { return tg.kind == s.Target })]
		if tg.sql != nil {
			requireTexts(r.t, "saved", tg.sql.texts(r.t, "SELECT state, count(*) FROM "+s.SavedIn+" GROUP BY state"), "paid 30")
		}
		check(r.t, r.checkMetrics(fmt.Sprintf(`saved_rows{pipeline="copy",target=%q} 30`, s.Target)))
	}
	r.command("undo", "copy")
	r.requireStates("undone", map[string]int{"paid": 200})

	r.Kill()
	r.start()
	r.write("ALTER TABLE orders ADD COLUMN note varchar(9)", "UPDATE orders SET state = 'sent' WHERE id = 1")
	r.wait("copy")
	r.requireStates("migrated", map[string]int{"paid": 199, "sent": 1})

	r.loseLog("DELETE FROM orders WHERE id = 50", "UPDATE orders SET state = 'sent' WHERE id = 51")
	r.awaitSaved(2)
	r.wait("copy")
	r.requireStates("damage beside kept rows", map[string]int{"paid": 197, "sent": 2})

	r.command("table", "reload", "copy", "orders")
	r.wait("copy")
	r.requireStates("reloaded", map[string]int{"open": 9, "paid": 168, "sent": 2})

	r.edit("verify: {saved_rows: 1s}")
	r.awaitDropped()
}

// reuseKeys lets the restored source give the keys of the lost orders to new ones during the question.
func (r undoRun) reuseKeys() {
	r.loseLog("DELETE FROM orders WHERE id > 100")
	r.awaitStatus("copy", "100 extra", "pipeline keep copy")
	r.insert(101, 200, "new")
	r.awaitSaved(100)
	if out, err := r.pipeline("wait", "copy", "--timeout", "20s").CombinedOutput(); err == nil {
		r.t.Fatalf("new rows have ended the question: %s\n%s", out, r.status())
	}
	r.requireUndo("100 with a newer change", "no row is back")
	r.requireStates("undone", map[string]int{"paid": 100, "new": 100})
}

// requireUndo runs an undo, whose output must have some texts.
func (r undoRun) requireUndo(texts ...string) {
	r.t.Helper()
	out := string(output(r.t, r.pipeline("undo", "copy")))
	for _, text := range texts {
		if !strings.Contains(out, text) {
			r.t.Fatalf("the undo does not say %q:\n%s", text, out)
		}
	}
}

// undoAfterChanges renames the table, and changes saved keys before and between two undos.
func (r undoRun) undoAfterChanges() {
	saved := r.restoreLastNight()
	r.write("UPDATE orders SET state = 'sent' WHERE id = 1", "DELETE FROM orders WHERE id = 2",
		"ALTER TABLE orders RENAME TO sales", "INSERT INTO sales VALUES (181, 'new'), (182, 'new')",
		"DELETE FROM sales WHERE id = 182", "ALTER TABLE sales RENAME TO orders")
	r.wait("copy")
	r.Kill()
	r.start()
	r.wait("copy")
	r.requireUndo("4 with a newer change", "182")
	r.requireStates("undone", map[string]int{"paid": 196, "sent": 1, "new": 1})
	if proof := r.parsedStatus().Tables[0].Proof; proof != nil && proof.Result == api.ProofEqual {
		r.t.Errorf("the status calls a copy with kept rows equal: %+v", proof)
	}
	if out := string(output(r.t, r.pipeline("verify", "copy"))); !strings.Contains(out, "0 of ") {
		r.t.Errorf("verify calls a copy with kept rows equal:\n%s", out)
	}

	r.write("UPDATE orders SET state = 'sent' WHERE id = 3")
	r.wait("copy")
	r.command("undo", "copy", "--incident", saved[0].Incident)
	r.requireStates("undone again", map[string]int{"paid": 195, "sent": 2, "new": 1})
	r.awaitStatus("copy", "5 with a newer change")
}

// meetUniqueIndex has lost users who sign up again, before and after the undo.
func (r undoRun) meetUniqueIndex() {
	r.write("CREATE TABLE users (id int PRIMARY KEY, email varchar(9))",
		"INSERT INTO users SELECT id, 'u' || id FROM orders")
	r.wait("copy")
	for _, tg := range r.targets {
		if a, isMongo := tg.analyst.(mongoAnalyst); isMongo {
			ignoresCase := options.Index().SetUnique(true).SetCollation(&options.Collation{Locale: "en", Strength: 2})
			index := mongo.IndexModel{Keys: bson.M{"email": 1}, Options: ignoresCase}
			_, err := a.db.Collection("users").Indexes().CreateOne(r.t.Context(), index)
			check(r.t, err)
		} else {
			execute(r.t, tg.sql.db, "CREATE UNIQUE INDEX by_email ON users ((lower(email)))")
		}
	}
	r.loseLog("DELETE FROM users WHERE id > 180")
	r.awaitSaved(20)
	r.write("INSERT INTO users VALUES (501, 'U181')")
	r.wait("copy")
	r.requireUndo("1 that an index", `"181"`)
	r.write("INSERT INTO users VALUES (502, 'U190'), (503, 'new')")
	r.wait("copy")
	for _, s := range r.awaitSaved(1) {
		tg := r.targets[slices.IndexFunc(r.targets, func(tg target) bool { return tg.kind == s.Target })]
		if users := tg.read([]string{"users"})["users"].rows; len(users) != 201 {
			r.t.Errorf("%s has %d users, want 201", tg.kind, len(users))
		}
		if tg.sql != nil {
			requireTexts(r.t, "displaced", tg.sql.texts(r.t, "SELECT id FROM "+s.SavedIn), "190")
		}
	}
}

// refuseBehindSum can neither keep nor put back orders that the totals would lack.
func (r undoRun) refuseBehindSum() {
	r.edit("steps: [{sum: {table: orders, by: [state], into: totals}}]")
	r.loseLog("DELETE FROM orders WHERE id > 100")
	r.awaitStatus("copy", "100 extra", "A sum or join cannot include kept rows")
	if out, err := r.pipeline("keep", "copy").CombinedOutput(); err == nil {
		r.t.Fatalf("keep succeeds: %s", out)
	}
	r.await("the confirmed repair", func() bool {
		_ = r.pipeline("confirm", "copy").Run() // the totals may ask later
		return r.pipeline("wait", "copy", "--timeout", "5s").Run() == nil
	})
	saved := r.parsedStatus().SavedRows
	out := output(r.t, r.pipeline("undo", "copy", "--incident", saved[0].Incident))
	if !strings.Contains(string(out), "undo is refused, because the table is part of a sum") {
		r.t.Errorf("the undo says:\n%s", out)
	}
	r.requireStates("refused", map[string]int{"paid": 100})
}

// followRoute gives a copy with kept and saved rows another name by an edit.
func (r undoRun) followRoute() {
	r.restoreLastNight()
	r.requireUndo()
	r.edit("routes: [{from: orders, to: sales}]")
	awaitRows(r.t, r.targets[0].sql, "SELECT state, count(*) FROM sales GROUP BY state", "paid 200")

	r.command("undo", "copy", "--discard") // the kept rows must follow without any saved ones
	r.edit("routes: [{from: orders, to: deals}]")
	awaitRows(r.t, r.targets[0].sql, "SELECT state, count(*) FROM deals GROUP BY state", "paid 200")
}

// followSwap ends an online migration, after which the kept rows stay and the saved ones can
// return.
func (r undoRun) followSwap() {
	r.restoreLastNight()
	r.requireUndo()
	r.loseLog("DELETE FROM orders WHERE id = 50")
	saved := r.awaitSaved(1)
	r.write("CREATE TABLE _orders_new (id bigint PRIMARY KEY, state varchar(20), note int DEFAULT 7)",
		"INSERT INTO _orders_new (id, state) SELECT id, state FROM orders")
	r.wait("copy")
	r.write("RENAME TABLE orders TO _orders_old, _orders_new TO orders", "DROP TABLE _orders_old")
	r.wait("copy")
	r.requireStates("swapped", map[string]int{"paid": 199})
	r.write("RENAME TABLE orders TO sales")
	r.wait("copy")
	r.command("undo", "copy", "sales", "--incident", saved[0].Incident)
	awaitRows(r.t, r.targets[0].sql, "SELECT state, count(*) FROM sales GROUP BY state", "paid 200")
}

// forgetLostUndo has a target that loses an undo, and then its saved rows, as in a restore.
func (r undoRun) forgetLostUndo() {
	saved, copies := r.restoreLastNight()[0], r.targets[0].sql
	r.requireUndo()
	dropAndRestart := func(table string) {
		r.Kill()
		execute(r.t, copies.db, "DROP TABLE "+table)
		r.start()
		r.wait("copy")
	}
	dropAndRestart(guard.KeptName(saved.Copy))
	r.await("the end of the undo", func() bool {
		all := r.parsedStatus().SavedRows
		return len(all) > 0 && all[0].UndoneUnixMS == 0
	})
	dropAndRestart(saved.SavedIn)
	r.await("the end of the lost table", func() bool {
		return !strings.Contains(string(r.status()), saved.SavedIn+": ")
	})
}

// requireRefusedEdit applies further keys that would hide values of some rows.
func (r undoRun) requireRefusedEdit(keys, rows string) {
	r.t.Helper()
	r.keys = keys
	file := filepath.Join(r.t.TempDir(), "copy.yaml")
	check(r.t, os.WriteFile(file, []byte(r.file()), 0o600))
	out, err := exec.Command(bin, "apply", "-f", file, "--url", r.REST).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "which its "+rows+" rows") {
		r.t.Fatalf("the edit is not refused for the %s rows: %v\n%s", rows, err, out)
	}
}

func (r undoRun) maskSavedRows() {
	const mask = `steps: [{mapping: 'row.without("state")', tables: [orders]}]`
	r.restoreLastNight()
	r.requireRefusedEdit(mask, "saved")
	r.command("undo", "copy", "--discard")
	r.edit(mask)
	r.awaitDropped()
}

// addColumns edits a mapping while rows are saved, and again while they are kept.
func (r undoRun) addColumns() {
	saved := r.restoreLastNight()
	r.requireRefusedEdit(`steps: [{mapping: 'row.with({"state": "*"})'}]`, "saved")
	r.edit(`steps: [{mapping: 'row.with({"tag": "x"})'}]`)
	r.requireRefusedEdit(`steps: [{mapping: 'row.with({"tag": "*"})'}]`, "saved")
	r.command("undo", "copy", "--incident", saved[0].Incident)
	r.requireStates("undone", map[string]int{"paid": 200})
	r.edit(`steps: [{mapping: 'row.with({"tag": "x", "rank": 1})'}]`)
	r.requireStates("kept", map[string]int{"paid": 200})
	r.targets[0].sql.expect(r.t, "SELECT count(*) FROM "+saved[0].SavedIn, "30")
}

// maskDuringQuestion leaves rows unmasked until the answer, which saves them.
func (r undoRun) maskDuringQuestion() {
	r.loseLog("DELETE FROM orders WHERE id > 100")
	r.awaitStatus("copy", "100 extra", "pipeline keep copy")
	r.keys = `steps: [{mapping: 'row.change("state", "*")'}]`
	r.applyAgain()
	r.awaitStatus("copy", "lacks 100 of the 200 rows")
	r.command("confirm", "copy")
	r.wait("copy")
	r.requireStates("confirmed", map[string]int{"*": 100})
	isSaved := func(tbl table) bool { return strings.Contains(tbl.name, "__saved_") }
	r.await("the end of the saved rows", func() bool {
		return !slices.ContainsFunc(r.targets[0].sql.tables(r.t), isSaved)
	})
}

// resetLog deletes the binlog of a connected source. MariaDB then sends only heartbeats.
func (r undoRun) resetLog() {
	r.insert(201, 220, "new")
	r.wait("copy")
	execute(r.t, r.source.db, "RESET MASTER")
	r.write("UPDATE orders SET state = 'sent' WHERE id = 1")
	r.wait("copy")
	r.requireStates("reset", map[string]int{"paid": 199, "new": 20, "sent": 1})
}

func (r undoRun) askWithoutSaving() {
	r.edit(`verify: {saved_rows: "off"}`)
	r.loseLog("DELETE FROM orders WHERE id = 200")
	r.awaitQuestions(1)
	r.requireStates("unanswered", map[string]int{"paid": 200})
	r.command("confirm", "copy")
	r.wait("copy")
	r.requireStates("confirmed", map[string]int{"paid": 199})
}

// keepByKeys keeps half of the orders by their keys, which have the usual types.
func (r undoRun) keepByKeys() {
	r.write(
		`CREATE TABLE typed (a varchar(9), b date, c decimal(6,2), d uuid, e timestamptz, f bytea, g bool, h timestamp,
			PRIMARY KEY (a, b, c, d, e, f, g, h))`,
		`INSERT INTO typed SELECT 'Ä ' || n, date '2020-01-01' + n, n / 4.0, md5(n::text)::uuid,
			to_timestamp(n + 0.5), '\x00ff', n % 2 = 0, '2020-01-01 10:00:00' FROM generate_series(1, 30) n`)
	r.wait("copy")
	r.loseLog("DELETE FROM orders WHERE id > 100", "UPDATE orders SET state = 'open' WHERE id <= 10",
		"DELETE FROM typed WHERE g")
	r.awaitQuestions(2)
	r.command("keep", "copy")
	r.wait("copy")
	r.requireStates("kept", map[string]int{"paid": 200})
	r.requireKeptByKeys()

	r.loseLog("DELETE FROM orders WHERE id = 50", "UPDATE orders SET state = 'sent' WHERE id = 51")
	r.awaitSaved(2)
	r.wait("copy")
	r.requireStates("damage beside kept rows", map[string]int{"paid": 198, "sent": 1})
}

// addSecondSource merges another shard into copies with kept rows, which gives them another key.
func (r undoRun) addSecondSource() {
	r.loseLog("DELETE FROM orders WHERE id > 100")
	r.awaitStatus("copy", "pipeline keep copy")
	r.command("keep", "copy")
	r.wait("copy")
	other := sourceServer(r.t, "postgres")(r.t)
	execute(r.t, other.db, "CREATE TABLE orders (id int PRIMARY KEY, state varchar(9))")
	execute(r.t, other.db, "CREATE TABLE orders__saved_0123abcd (id int PRIMARY KEY)")
	r.apply(fmt.Sprintf("{pipeline: copy, sources: [{name: source, url: %q}, {name: other, url: %q}], "+
		"shard_column: _shard, targets: [{name: postgres, url: %q}]}", r.source.url(), other.url(), r.targets[0].url))
	r.awaitCaughtUpOrQuestions()
	r.await("the kept orders", func() bool {
		return len(ordersIn(r.targets[0], append(r.savedTablesOf(r.targets[0]), "orders")...)) == 200
	})
	if status := string(r.status()); strings.Contains(status, "0123abcd") {
		r.t.Errorf("the source captures a table of saved rows:\n%s", status)
	}
}

func (r undoRun) removeApprovedColumn() {
	r.restoreLastNight()
	r.edit("on_new: hold")
	r.command("undo", "copy")
	r.requireStates("after a list with all columns", map[string]int{"paid": 200})
	const shorter = "on_new: hold, approved: {public.orders: [id]}"
	r.requireRefusedEdit(shorter, "saved")
	r.awaitStatus("copy", "A user has kept rows")
	r.command("undo", "copy", "--discard")
	r.requireRefusedEdit(shorter, "kept")
}

// restoreAfterDeployment has a new version of a function that gives the same rows.
func (r undoRun) restoreAfterDeployment() {
	const handler = `
from millrace import on_change
@on_change(name="f", deterministic=True)
def handle(change):
    return change
`
	r.deployPythonText("f", handler, "1")
	r.edit("steps: [{function: f}], verify: {every: 24h}")
	r.awaitStatus("copy", "equal as of")
	r.deployPythonText("f", handler, "2")
	r.loseLog("DELETE FROM orders WHERE id > 180", "UPDATE orders SET state = 'open' WHERE id <= 10")
	r.awaitStatus("copy", "another version of a function")
	r.command("confirm", "copy")
	r.wait("copy")
	saved := r.awaitSaved(30)

	changing := strings.Replace(handler, "    return change", `    if change.row["id"] == 50:
        change.row["state"] = "gold"
    return change`, 1)
	r.deployPythonText("f", changing, "3")
	r.await("the repair through the new version", func() bool {
		r.command("verify", "copy", "--repair")
		return len(r.parsedStatus().SavedRows) == 2
	})
	r.command("undo", "copy", "--incident", saved[0].Incident)
	r.requireStates("undone", map[string]int{"paid": 199, "gold": 1})
}

// refuseWrites makes the target read-only. None of its tables may be shown as streaming then.
func (r undoRun) refuseWrites() {
	admin, name := open(r.t, "pgx", testkit.PostgreSQL(r.t).URL), r.targets[0].sql.name
	setReadOnly := func(mode string) {
		execute(r.t, admin, "ALTER DATABASE "+name+" SET default_transaction_read_only="+mode)
		execute(r.t, admin, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname='"+name+"'")
	}
	setReadOnly("on")
	r.insert(201, 201, "paid")
	r.await("a table that is not streaming", func() bool {
		tables := r.parsedStatus().Tables
		return len(tables) > 0 && tables[0].State != api.TableStreaming
	})
	setReadOnly("off")
}

func (r undoRun) requireKeptByKeys() {
	r.t.Helper()
	if status := string(r.status()); strings.Contains(status, "none of its rows") {
		r.t.Fatalf("a target has kept all rows of a kind:\n%s", status)
	}
}

// I10: each row that automatic work removes is saved, and an undo brings it back.
func TestUndo(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	all := tableTargets
	for name, c := range map[string]struct {
		source   string
		targets  []string
		scenario func(undoRun)
	}{
		"one-target":  {"postgres", all[:1], undoRun.undoAndGoOn},
		"all-targets": {"mysql", all, undoRun.undoAndGoOn},
		"reused-keys": {"postgres", all, undoRun.reuseKeys},
		"newer":       {"postgres", all[:1], undoRun.undoAfterChanges},
		"newer-all":   {"mysql", all, undoRun.undoAfterChanges},
		"unique":      {"postgres", []string{"postgres", "mysql", "mongodb"}, undoRun.meetUniqueIndex},
		"sum":         {"postgres", all[:1], undoRun.refuseBehindSum},
		"swap":        {"mariadb", all[:1], undoRun.followSwap},
		"lost-undo":   {"postgres", all[:1], undoRun.forgetLostUndo},
		"route":       {"postgres", all[:1], undoRun.followRoute},
		"mask":        {"postgres", all, undoRun.maskSavedRows},
		"add-columns": {"postgres", all[:1], undoRun.addColumns},
		"mask-asked":  {"postgres", all[:1], undoRun.maskDuringQuestion},
		"keep":        {"postgres", all, undoRun.keepByKeys},
		"two-sources": {"postgres", all[:1], undoRun.addSecondSource},
		"versions":    {"postgres", []string{"clickhouse", "opensearch"}, undoRun.undoAtOwnVersions},
		"approved":    {"postgres", all[:1], undoRun.removeApprovedColumn},
		"deployment":  {"postgres", all[:1], undoRun.restoreAfterDeployment},
		"read-only":   {"postgres", all[:1], undoRun.refuseWrites},
		"off":         {"mariadb", all, undoRun.askWithoutSaving},
	} {
		t.Run(name, func(t *testing.T) { c.scenario(startUndo(t, c.source, c.targets...)) })
	}
}

func TestResetBinlog(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	server := testkit.Instance(t, "mariadb")
	r := undoRun{node: startNode(t), source: mysqlSource(t, "mariadb", server)}
	r.begin(tableTargets[:1])
	r.resetLog()
}

// applyBehind applies the pipeline with another source, whose topic sorts first.
func (r undoRun) applyBehind(other *database) {
	r.apply(strings.Replace(r.file(), "sources: [{",
		fmt.Sprintf("sources: [{name: another, url: %q}, {name: source, ", other.url()), 1))
}

// undoAtOwnVersions needs targets whose versions follow from offsets. The topic of the later source
// has higher ones, and so has the normal reading beside a paused table.
func (r undoRun) undoAtOwnVersions() {
	other := sourceServer(r.t, "postgres")(r.t)
	execute(r.t, other.db, "CREATE TABLE others (id int PRIMARY KEY)")
	r.write("CREATE TABLE busy (id int PRIMARY KEY)")
	r.applyBehind(other)
	r.wait("copy")
	r.restoreLastNight()

	r.command("table", "pause", "copy", "orders")
	r.await("the pause", func() bool {
		return !slices.ContainsFunc(r.parsedStatus().Tables, func(t api.PipelineTable) bool {
			return t.Table == "public.orders" && t.State != api.TablePaused
		})
	})
	r.write("UPDATE orders SET state = 'sent' WHERE id = 1", "INSERT INTO busy SELECT generate_series(1, 10)")
	for _, tg := range r.targets {
		r.await("the later rows", func() bool { return len(tg.read([]string{"busy"})["busy"].rows) == 10 })
	}
	r.command("undo", "copy")
	r.command("table", "resume", "copy", "orders")
	r.write("UPDATE orders SET state = 'sent' WHERE id = 2")
	r.wait("copy")
	r.requireStates("changed after the undo", map[string]int{"paid": 198, "sent": 2})
}

func TestUndoOfOneShard(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r := undoRun{node: startNode(t), source: sourceServer(t, "postgres")(t)}
	r.targets = []target{newLifeTarget(t, "clickhouse"), newLifeTarget(t, "opensearch")}
	other := sourceServer(t, "postgres")(t)
	const create = "CREATE TABLE orders (id int PRIMARY KEY, state varchar(9))"
	execute(t, other.db, create)
	r.write(create)
	r.insert(1, 200, "paid")
	r.keys = "shard_column: _shard"
	r.applyBehind(other)
	r.wait("copy")
	r.restoreLastNight()
	r.command("undo", "copy")
	r.write("UPDATE orders SET state = 'sent' WHERE id = 1")
	r.wait("copy")
	r.requireStates("changed after the undo", map[string]int{"paid": 199, "sent": 1})
}
