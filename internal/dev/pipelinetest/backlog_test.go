package pipelinetest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// awaitBacklog waits until the status of pipeline p has a backlog that meets a condition.
func (n node) awaitBacklog(what string, holds func(api.PipelineBacklog) bool) {
	n.t.Helper()
	testkit.Eventually(n.t, *waitLimit, what, func() error {
		var status api.PipelineStatus
		text, _ := n.pipeline("status", "p", "--json").Output() // it fails for a pipeline with problems
		if err := json.Unmarshal(text, &status); err != nil {
			return err
		}
		if slices.ContainsFunc(status.Backlogs, holds) {
			return nil
		}
		return fmt.Errorf("backlogs: %+v", status.Backlogs)
	})
}

func (n node) awaitLimit(limit api.Limit, isLoad bool) {
	n.t.Helper()
	n.awaitBacklog(fmt.Sprint("the limit ", limit, " with an estimate"), func(b api.PipelineBacklog) bool {
		return b.Limit == limit && b.Loading == isLoad && b.Trend == api.TrendCatchingUp && b.CatchUpMS > 0
	})
}

// fillNotes fills a table with an id and a note of 200 characters.
func fillNotes(t *testing.T, d *database, table string, from, to int) {
	t.Helper()
	rows := fmt.Sprintf("seq_%d_to_%d", from, to)
	if d.isPostgres() {
		rows = fmt.Sprintf("generate_series(%d, %d) seq", from, to)
	}
	execute(t, d.db, fmt.Sprintf("INSERT INTO %s SELECT seq, repeat('x', 200) FROM %s", table, rows))
}

func countRows(t *testing.T, d *database, table string) int {
	t.Helper()
	n, err := strconv.Atoi(d.texts(t, "SELECT count(*) FROM "+table)[0])
	check(t, err)
	return n
}

// Each backlog would last for minutes. The test ends it when the status has named its limit.
func TestStatusNamesTheLimit(t *testing.T) {
	testkit.Integration(t, "database servers and Python")
	t.Parallel()
	const create = "CREATE TABLE notes (id int PRIMARY KEY, note text)"
	const spec = `{pipeline: p, sources: [{url: %q, config: {%s}}], steps: [%s], targets: [{name: copy, url: %q}],
		verify: {every: "off"}}`

	t.Run("target", func(t *testing.T) {
		t.Parallel()
		const rows = 300_000
		source, n := sourceServer(t, "postgres")(t), startNode(t)
		tg := newSlowTarget(t, "postgres")
		slow := func(seconds string) {
			execute(t, tg.sql.db, "CREATE OR REPLACE FUNCTION public.slow(int) RETURNS bool IMMUTABLE "+
				"LANGUAGE plpgsql AS 'BEGIN RETURN $1 % 20 <> 0 OR pg_sleep("+seconds+") IS NOT NULL; END'")
		}
		slow("0.02")
		for _, d := range []*database{source, tg.sql} {
			execute(t, d.db, create)
		}
		execute(t, tg.sql.db, "CREATE INDEX ON notes (public.slow(id))")
		fillNotes(t, source, "notes", 1, rows)
		execute(t, source.db, "ANALYZE notes")
		n.apply(fmt.Sprintf(spec, source.url(), "", "", tg.url))
		n.awaitLimit(api.LimitTarget, true)
		n.awaitStatus("p", "backlog: copy: The load is limited by the target. It will end in about")

		// The change overtakes the rows that the load has not read yet.
		execute(t, source.db, "INSERT INTO notes VALUES (0, 'change')")
		before := countRows(t, tg.sql, "notes")
		awaitRows(t, tg.sql, "SELECT note FROM notes WHERE id = 0", "change")
		if between := countRows(t, tg.sql, "notes") - before; between > (rows-before)/2 {
			t.Errorf("a change has waited for %d of %d rows", between, rows-before)
		}
		slow("0")
		n.wait("p")

		slow("0.02")
		for from := rows; from < 2*rows; from += 1000 {
			fillNotes(t, source, "notes", from+1, from+1000)
		}
		n.awaitLimit(api.LimitTarget, false)
	})

	t.Run("step", func(t *testing.T) {
		t.Parallel()
		source, n := sourceServer(t, "mariadb")(t), startNode(t)
		tg, service := newTarget(t, "postgres", source), n.deployPaid("f")
		execute(t, source.db, create)
		n.apply(fmt.Sprintf(spec, source.url(), "", "{function: f, on_slow: queue}", tg.url))
		n.wait("p")
		service.delayMS.Store(50)
		fillNotes(t, source, "notes", 1, 5000)
		n.awaitLimit(api.LimitStep, false)
	})

	t.Run("source", func(t *testing.T) {
		t.Parallel()
		source, n := sourceServer(t, "postgres")(t), startNode(t)
		tg := newTarget(t, "postgres", source)
		execute(t, source.db, create)
		fillNotes(t, source, "notes", 1, 50_000)
		execute(t, source.db, "ANALYZE notes")
		n.apply(fmt.Sprintf(spec, source.url(), "snapshot.max.rows.per.second: 200", "", tg.url))
		n.awaitLimit(api.LimitSource, true)
	})
}

// One of two targets is paused. The load continues for the other up to its limit, also across kills,
// and changes still arrive there.
func TestLoadWaitsForATarget(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"postgres", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			const rows, leadBytes, noteBytes = 40_000, 2 << 20, 200
			source, n := sourceServer(t, kind)(t), startNode(t)
			up, down := newTarget(t, "postgres", source), newTarget(t, "postgres", source)
			execute(t, source.db, "CREATE TABLE notes (id int PRIMARY KEY, note text)")
			execute(t, source.db, "CREATE TABLE other (id int PRIMARY KEY)")
			fillNotes(t, source, "notes", 1, rows)
			spec := fmt.Sprintf(`{pipeline: p, sources: [{url: %q, config: {snapshot.max.lead.bytes: %d}}],
				tables: [other], targets: [{name: up, url: %q}, {name: down, url: %q}], verify: {every: "off"}}`,
				source.url(), leadBytes, up.url, down.url)
			n.apply(spec)
			n.wait("p")
			for name := range strings.FieldsSeq(string(output(t, n.command("connector", "list")))) {
				if strings.HasPrefix(name, "p.down.") {
					output(t, n.command("connector", "pause", name))
				}
			}
			n.apply(strings.Replace(spec, "[other]", "[other, notes]", 1))
			for round := range 2 {
				n.awaitBacklog("the full lead", func(b api.PipelineBacklog) bool {
					return b.Target == "up" && b.Part == "down" && b.LoadLeadFull && b.Trend == api.TrendStalled
				})
				execute(t, source.db, fmt.Sprintf("INSERT INTO other VALUES (%d)", round))
				awaitRows(t, up.sql, "SELECT max(id) FROM other", strconv.Itoa(round))
				if loaded := countRows(t, up.sql, "notes") * noteBytes; loaded < leadBytes/2 || loaded > leadBytes {
					t.Fatalf("round %d: %d bytes are loaded, with a limit of %d", round, loaded, leadBytes)
				}
				n.awaitStatus("p", `up: The load waits for target "down".`, "raise snapshot.max.lead.bytes")
				n.Kill()
				n.start()
			}
			output(t, n.pipeline("resume", "p"))
			n.requireEqual("p", source, up)
			n.requireEqual("p", source, down)
		})
	}
}

// The target needs minutes for the table notes. A change of another table must not wait for that.
func TestChangesOvertakeAReload(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	const rows = 150_000
	source, n := sourceServer(t, "mariadb")(t), startNode(t)
	tg := newSlowTarget(t, "postgres")
	execute(t, source.db, "CREATE TABLE notes (id int PRIMARY KEY, note text)")
	execute(t, source.db, "CREATE TABLE other (id int PRIMARY KEY)")
	fillNotes(t, source, "notes", 1, rows)
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], targets: [{url: %q}], verify: {every: "off"}}`,
		source.url(), tg.url))
	n.wait("p")

	// The index slows each write of a row, and the changed notes show the progress of the reload.
	slow := func(seconds string) {
		execute(t, tg.sql.db, "CREATE OR REPLACE FUNCTION public.slow(int, text) RETURNS bool IMMUTABLE "+
			"LANGUAGE plpgsql AS 'BEGIN RETURN $1 % 20 <> 0 OR pg_sleep("+seconds+") IS NOT NULL; END'")
	}
	slow("0")
	execute(t, tg.sql.db, "UPDATE notes SET note = 'stale'; CREATE INDEX ON notes (public.slow(id, note))")
	slow("0.02")
	output(t, n.pipeline("table", "reload", "p", "notes"))
	n.awaitBacklog("the reload", func(b api.PipelineBacklog) bool { return b.Loading && b.Limit == api.LimitTarget })

	execute(t, source.db, "INSERT INTO other VALUES (1)")
	awaitRows(t, tg.sql, "SELECT id FROM other", "1")
	if stale := countRows(t, tg.sql, "notes WHERE note = 'stale'"); stale < rows/2 {
		t.Errorf("the change has waited until only %d of %d rows were left", stale, rows)
	}
	slow("0")
	n.requireEqual("p", source, tg)
}
