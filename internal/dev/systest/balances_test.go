package systest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// observeStates reads a copy until the test ends. The query returns a number that only grows, and a text that is empty
// in a valid state. The returned function waits for some further states.
func observeStates(t *testing.T, s side, pause time.Duration, query string) (await func(more int64)) {
	var states atomic.Int64
	ctx, ended := t.Context(), make(chan struct{})
	t.Cleanup(func() { <-ended; t.Logf("%s: observed %d states", s.kind, states.Load()) })
	go func() {
		defer close(ended)
		for last := int64(-1); ctx.Err() == nil; time.Sleep(pause) {
			var n int64
			var wrong string
			if err := s.db.QueryRow(query).Scan(&n, &wrong); err != nil || wrong != "" || n < last {
				t.Errorf("%s: state %d after %d: %s %v", s.kind, n, last, wrong, err)
				return
			}
			if n > last {
				last = n
				states.Add(1)
			}
		}
	}()
	return func(more int64) {
		t.Helper()
		want := states.Load() + more
		testkit.Eventually(t, time.Minute, "the copy changes", func() error {
			if n := states.Load(); n < want && !t.Failed() {
				return fmt.Errorf("%d of %d states", n, want)
			}
			return nil
		})
	}
}

// Each transaction of pgbench adds one amount to four tables, so their sums are equal in every state of the source.
func TestPipelineKeepsBalances(t *testing.T) {
	t.Parallel()
	const balances = `SELECT n, CASE WHEN a=b AND b=t AND t=h THEN '' ELSE concat_ws(' ', a, b, t, h) END FROM (
  SELECT count(*) AS n, coalesce(sum(delta),0) AS h, (SELECT sum(abalance) FROM pgbench_accounts) AS a,
    (SELECT sum(bbalance) FROM pgbench_branches) AS b, (SELECT sum(tbalance) FROM pgbench_tellers) AS t
  FROM pgbench_history) s`
	ctx, src, pg, maria := t.Context(), sideOf(t, "postgres", ""), sideOf(t, "postgres", ""), sideOf(t, "mariadb", "")
	program := testkit.Program(t, "pgbench")
	run := func(args ...string) string {
		out, err := exec.CommandContext(ctx, program, append(args, src.url)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return string(out)
	}
	// The built-in script needs 100,000 accounts. This one is the same with 1,000.
	script := filepath.Join(t.TempDir(), "transfer.sql")
	noError(t, os.WriteFile(script, []byte(strings.ReplaceAll(run("--show-script=tpcb-like"), "100000", "1000")), 0o600))
	run("--initialize", "--init-steps=dtp")
	src.exec(ctx, t, "INSERT INTO pgbench_branches VALUES (1,0)", "ALTER TABLE pgbench_history REPLICA IDENTITY FULL",
		"INSERT INTO pgbench_tellers SELECT generate_series(1,10),1,0",
		"INSERT INTO pgbench_accounts SELECT generate_series(1,1000),1,0")
	f, c := nodes(t, 1, on(embeddedBroker(t))...)
	writing, stop := context.WithCancel(ctx)
	defer stop()
	load := exec.CommandContext(writing, program, "-n", "-f", script, "-c", "2", "-R", "60", "-T", "3600", src.url)
	noError(t, load.Start())
	small := map[string]string{"consumer.override.max.poll.records": "101"}
	p := startProven(t, c, src.url, api.PipelineSpec{
		Targets: []api.PipelineTarget{{Name: "pg", URL: pg.url, Config: small}, {Name: "maria", URL: maria.url}},
	})
	await := observeStates(t, pg, 20*time.Millisecond, balances)
	observeStates(t, maria, 20*time.Millisecond, balances)
	await(10)

	f.Nodes[0].Kill()
	run("-n", "-f", script, "-c", "2", "-t", "1500") // the next crash interrupts this backlog
	noError(t, f.Nodes[0].Start())
	await(2)
	crashAndStart(ctx, t, f.Nodes[0])
	await(15)
	stop()
	load.Wait()
	p.expect(0, "verify", "8 of 8 copies are equal")
}

// A transaction larger than the node's memory becomes visible at once, in both of its tables.
func TestPipelineBigTransaction(t *testing.T) {
	const width = 4000
	size, _ := transactionBytes(t)
	ctx, src, dst, rows := t.Context(), sideOf(t, "postgres", ""), sideOf(t, "postgres", ""), size/width
	c, checkMemory := limited(t, embeddedBroker(t))
	src.exec(ctx, t, "CREATE TABLE big (id int PRIMARY KEY, v text)", "CREATE TABLE total (n int PRIMARY KEY)")
	p := startProven(t, c, src.url, api.PipelineSpec{Verify: &api.VerifySettings{Every: "off"}}, dst.url)
	observeStates(t, dst, 200*time.Millisecond, `SELECT count(*),
  CASE count(*) WHEN (SELECT coalesce(sum(n),0) FROM total) THEN '' ELSE 'a part of the transaction' END FROM big`)
	src.exec(ctx, t, fmt.Sprintf(`BEGIN; INSERT INTO total VALUES (%[1]d);
INSERT INTO big SELECT i, repeat(md5(i::text), %[2]d) FROM generate_series(1, %[1]d) i; COMMIT`, rows, width/32))
	p.expect(0, "wait --timeout 20m")
	checkMemory(fmt.Sprintf("a transaction of %d MB", size>>20))
	dst.answers(t, fmt.Sprintf("SELECT count(*) FROM big WHERE v=repeat(md5(id::text), %d)", width/32), fmt.Sprint(rows))
}
