package pipelinetest

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// effectsRun copies 200 orders through functions of testdata/opaque.py, each into a target of its name.
type effectsRun struct {
	tableRun
	copies map[string]*database
}

func startEffects(t *testing.T, functions ...string) effectsRun {
	r := effectsRun{tableRun{node: startNode(t), source: postgresDatabase(t, "REPLICATION")}, map[string]*database{}}
	r.write("CREATE TABLE orders (id int PRIMARY KEY, state text, mail text)",
		"INSERT INTO orders SELECT generate_series(1, 200), 'paid', 'a@example.com'")
	for _, name := range functions {
		r.deployOpaque(name)
		r.copies[name] = postgresDatabase(t, "")
	}
	r.applyWith("")
	return r
}

// deployOpaque deploys one of the functions of testdata/opaque.py under its name.
func (n node) deployOpaque(name string) {
	here, err := filepath.Abs(".")
	check(n.t, err)
	output(n.t, n.command("function", "deploy", name, "--start-timeout", "2m",
		"--command", testkit.PythonWith(n.t, "grpc")+" -B "+here+"/testdata/opaque.py "+name,
		"--env", "PYTHONPATH="+here+"/../../../sdk/python/src"))
}

// applyWith takes further keys of each target.
func (r effectsRun) applyWith(keys string) {
	var targets []string
	for name, d := range r.copies {
		hasState := name == "count" || name == "first"
		targets = append(targets, fmt.Sprintf(
			"{name: %s, url: %q, steps: [{function: %[1]s, config: {transform.state.enabled: %[3]t}}], %s}",
			name, d.url(), hasState, keys))
	}
	slices.Sort(targets)
	r.apply(fmt.Sprintf("{pipeline: copy, sources: [{url: %q}], verify: {every: 2s}, targets: [%s]}",
		r.source.url(), strings.Join(targets, ", ")))
	r.wait("copy")
}

// awaitCopy waits until a query of a target returns a text.
func (r effectsRun) awaitCopy(name, query, want string) {
	r.t.Helper()
	r.await(name+": "+query+" to give "+want, func() bool {
		return strings.Join(r.copies[name].texts(r.t, query), ",") == want
	})
}

func (r effectsRun) awaitSavedIn(target string, rows int64) {
	r.t.Helper()
	r.await(fmt.Sprint(rows, " saved rows in ", target), func() bool {
		var sum int64
		for _, s := range r.parsedStatus().SavedRows {
			if s.Target == target {
				sum += s.Rows
			}
		}
		return sum == rows
	})
}

const summary = "SELECT count(*), sum(id), count(*) FILTER (WHERE state = 'paid') AS paid FROM orders"

// healDamage edits the copies in the columns that the functions leave alone.
func (r effectsRun) healDamage() {
	r.awaitStatus("copy", "equal as of", "mail", "calls", "drops changes, which may explain 100 missing")
	for _, d := range r.copies {
		execute(r.t, d.db, `UPDATE orders SET state = 'wrong' WHERE id = 1; DELETE FROM orders WHERE id = 3;
			INSERT INTO orders (id) VALUES (999)`)
	}
	r.awaitCopy("mask", summary, "200 20100 200")
	r.awaitCopy("count", summary, "200 20100 200")
	r.awaitCopy("filter", summary, "99 9997 99") // nothing tells the lost row from a dropped one
	r.awaitSavedIn("mask", 2)

	// The function changes a further column, after a restart has emptied all caches.
	r.Kill()
	r.start()
	r.write("UPDATE orders SET state = 'vip' WHERE id = 5")
	r.wait("copy")
	out, _ := r.pipeline("verify", "copy").CombinedOutput() // the filter's result is partial
	if strings.Contains(string(out), "different") || !strings.Contains(string(out), "mail, state") {
		r.t.Fatalf("the comparison says:\n%s", out)
	}
}

func (r effectsRun) askBeforeOverwriting() {
	r.loseLog("UPDATE orders SET state = 'old'")
	r.awaitStatus("copy", "200 changed", "would overwrite much", "keep copy public.orders --target mask")
	r.copies["mask"].expect(r.t, summary, "200 20100 200")
	r.command("keep", "copy", "--target", "mask")
	r.command("confirm", "copy", "--target", "count")
	r.wait("copy")
	r.copies["mask"].expect(r.t, summary, "200 20100 200")
	r.copies["count"].expect(r.t, summary, "200 20100 0")
}

// removeStaleRows has a reload that cannot remove rows behind a function with state.
func (r effectsRun) removeStaleRows() {
	r.loseLog("DELETE FROM orders WHERE id > 195")
	r.awaitSavedIn("count", 200) // the reload has counted each row again
	r.wait("copy")
	r.copies["count"].expect(r.t, summary, "195 19110 195")
}

// followAdvice empties a copy whose function drops each row that it has seen.
func (r effectsRun) followAdvice() {
	execute(r.t, r.copies["first"].db, "TRUNCATE orders")
	r.awaitStatus("copy", "on_existing: replace")
	r.Kill()
	r.start()
	r.awaitStatus("copy", "on_existing: replace")
	output(r.t, r.pipeline("delete", "copy"))
	r.applyWith("on_existing: replace")
	r.copies["first"].expect(r.t, summary, "200 20100 200")
}

// removeCreatedRow has an extra row that no record of the source leads to.
func (r effectsRun) removeCreatedRow() {
	r.awaitStatus("copy", "equal as of")
	execute(r.t, r.copies["split"].db, "INSERT INTO archive (id, state) VALUES (999, 'mine')")
	r.awaitCopy("split", "SELECT count(*) FROM archive", "200")
	r.awaitSavedIn("split", 1)
	r.wait("copy")
	saved := r.parsedStatus().SavedRows
	at := slices.IndexFunc(saved, func(s api.SavedRows) bool { return s.Rows == 1 })
	r.copies["split"].expect(r.t, "SELECT state FROM "+saved[at].SavedIn, "mine")
}

// A comparison checks the keys and columns that a function has left alone.
func TestProofBehindOpaqueFunctions(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for name, c := range map[string]struct {
		functions []string
		scenario  func(effectsRun)
	}{
		"damage":       {[]string{"mask", "filter", "count"}, effectsRun.healDamage},
		"restore":      {[]string{"mask", "count"}, effectsRun.askBeforeOverwriting},
		"stale-rows":   {[]string{"count"}, effectsRun.removeStaleRows},
		"unreloadable": {[]string{"first"}, effectsRun.followAdvice},
		"created":      {[]string{"split"}, effectsRun.removeCreatedRow},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.scenario(startEffects(t, c.functions...))
		})
	}
}
