package pipelinetest

import (
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

var repairRows = flag.Int("pipelinetest.rows", 1_000_000, "rows of TestRepairMovesLittle")

// TestRepairMovesLittle loses the log while 0.1 % of a large table changes, and keeps writing during
// the repair. It logs the times and the memory, but judges only the work.
func TestRepairMovesLittle(t *testing.T) {
	testkit.Integration(t, "database servers")
	for _, c := range []struct{ name, kind, steps, text string }{
		{"postgres", "postgres", "", "s"},
		{"mysql", "mysql", "", "s"},
		{"mask", "postgres", `steps: [{mapping: 'row.change("s", "***")'}]`, "'***'"},
		{"hash", "postgres", `steps: [{mapping: 'row.change("s", sha256(row.s))'}]`, "repeat('x', 64)"},
		{"partial", "postgres", `steps: [{mapping: 'row.change("s", row.s.substring(0, 2) + "*")'}]`, "'ro*'"},
		// With key, all rows pass through the step, as behind a function.
		{"unpredicted", "postgres", `steps: [{mapping: 'row.change("s", key.id > 0 ? "***" : "")'}]`, "'***'"},
	} {
		t.Run(c.name, func(t *testing.T) {
			source := sourceServer(t, c.kind)(t)
			r := tableRun{startNode(t), source, newTarget(t, "postgres", source)}
			r.write("CREATE TABLE t (id int PRIMARY KEY, v int, s varchar(20), token char(32))",
				"INSERT INTO t VALUES (1000, 1, 'row', '')")
			token := map[bool]string{true: "md5(random()::text)", false: "hex(random_bytes(16))"}[source.isPostgres()]
			for n := 1; n < *repairRows; n *= 2 {
				r.write(fmt.Sprintf("INSERT INTO t SELECT id+%[1]d, id, concat('row ', id), %s FROM t WHERE id+%[1]d < %[3]d",
					n, token, 1000+*repairRows))
			}
			r.write(map[bool]string{true: "ANALYZE t", false: "ANALYZE TABLE t"}[source.isPostgres()])
			load := r.measure("load", func() {
				r.apply(fmt.Sprintf("pipeline: copy\nsources: [{url: %q}]\ntargets: [{url: %q}]\n%s",
					source.url(), r.tg.url, c.steps))
				r.wait("copy")
			})
			r.Kill()
			r.write("UPDATE t SET v = -1 WHERE id % 2000 = 1", "DELETE FROM t WHERE id % 2000 = 2")
			r.dropLog(source.db)
			// Each insert counts against the repair. More of them would make the share depend on the
			// machine's speed.
			stop := keepInserting(t, source, "t", time.Second)
			repair := r.measure("repair", func() {
				r.start()
				r.command("wait", "copy", "--timeout", "30m")
			})
			stop()
			r.wait("copy")
			const sums = "SELECT count(*) n, sum(v * (id %% 100)) v, sum(length(%s)) s FROM t WHERE id >= 1000"
			requireTexts(t, "copy", r.tg.sql.texts(t, fmt.Sprintf(sums, "s")), source.texts(t, fmt.Sprintf(sums, c.text))...)
			if load.bytes == 0 || 50*repair.bytes > load.bytes || 50*repair.writes > load.writes {
				t.Errorf("the repair took %+v, more than 2 %% of the load's %+v", repair, load)
			}
		})
	}
}

// effort has the bytes of the pipeline's topics, and the rows that the target has written. It leaves
// out the offsets and the ledger, which grow with the time and not with the rows.
type effort struct {
	bytes, writes int64
}

func (r tableRun) effort() (e effort) {
	folder := filepath.Join(filepath.Dir(r.LogPath()), r.ID, "kafka")
	check(r.t, filepath.WalkDir(folder, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if info, err := d.Info(); err == nil && !d.IsDir() && strings.Contains(path, "millrace.copy.") {
			e.bytes += info.Size()
		}
		return nil
	}))
	check(r.t, r.tg.sql.db.QueryRow("SELECT coalesce(sum(n_tup_ins + n_tup_upd + n_tup_del), 0) FROM pg_stat_user_tables").
		Scan(&e.writes))
	return e
}

// processorSinceStart returns the node's processor seconds, or 0 outside Linux.
func (r tableRun) processorSinceStart() (seconds float64) {
	const user, system, ticksPerSecond = 13, 14, 100
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", r.PID()))
	for i, field := range strings.Fields(string(stat)) {
		if ticks, err := strconv.ParseFloat(field, 64); err == nil && (i == user || i == system) {
			seconds += ticks / ticksPerSecond
		}
	}
	return seconds
}

func (r tableRun) measure(what string, work func()) effort {
	before, began := r.effort(), time.Now()
	work()
	took := time.Since(began)
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", r.PID())) // only Linux has it
	computed := r.processorSinceStart()
	time.Sleep(11 * time.Second) // PostgreSQL delays its statistics
	after := r.effort()
	e := effort{after.bytes - before.bytes, after.writes - before.writes}
	r.t.Logf("%s: %.1f s, node's processor %.1f s, %+v, %s", what, took.Seconds(), computed, e,
		regexp.MustCompile(`VmHWM.*`).Find(status))
	return e
}
