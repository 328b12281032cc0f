package systest

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// verify table pairs the tables as a pipeline does: it knows stream topics, shapes, shards and
// tables without a key.
func TestVerifyKnowsLayouts(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs servers; make test runs it")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	_, c := nodes(t, 1, "--embedded-kafka", "127.0.0.1:0")
	src, dst := sideOf(t, "postgres", "p"), sideOf(t, "postgres", "")
	src.exec(ctx, t, "CREATE SCHEMA us", "CREATE TABLE public.t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1),(2)",
		"CREATE TABLE us.t (id int PRIMARY KEY)", "INSERT INTO us.t VALUES (1),(3)",
		"CREATE TABLE loose (v int)", "ALTER TABLE loose REPLICA IDENTITY FULL", "INSERT INTO loose VALUES (7),(7)")
	source := maps.Clone(src.source)
	maps.Copy(source, map[string]string{
		"stream.topic": "all", "table.events.enabled": "true", "shard.column": "shard", "keyless.mode": "reload",
	})
	create(ctx, t, c, "from", source)
	create(ctx, t, c, "to", map[string]string{
		"connector.class": "sql", "topics": "all", "connection.url": dst.url, "schema.evolution": "evolve",
		"table.shape": "soft-delete", "shard.column": "shard", "table.merge.enabled": "true", "truncate.enabled": "true",
	})
	await := func(from string, want int) {
		t.Helper()
		testkit.Eventually(t, time.Minute, from, func() error {
			var n int
			if err := dst.db.QueryRowContext(ctx, "SELECT count(*) FROM "+from).Scan(&n); err != nil || n != want {
				return fmt.Errorf("%d rows, %w", n, err)
			}
			return nil
		})
	}
	await("t", 4)
	await("loose", 2)
	src.exec(ctx, t, "DELETE FROM public.t WHERE id=2")
	await("t WHERE _millrace_deleted_at IS NOT NULL", 1)
	millrace(ctx, t, c, "verify", "table", "--source", "from", "--sink", "to")

	dst.exec(ctx, t, "DELETE FROM t WHERE id=1 AND shard='p.us.t'", "DELETE FROM loose WHERE _millrace_row="+
		"(SELECT max(_millrace_row) FROM loose)")
	for table, missing := range map[string]int64{"public.t": 0, "us.t": 1, "loose": 1} {
		r := verified(ctx, t, c.URL, "--source", "from", "--sink", "to", table)
		if r.Missing != missing || int64(r.Left()) != missing || !r.Complete {
			t.Errorf("%s: %s, want %d missing", table, r.Summary, missing)
		}
	}
}
