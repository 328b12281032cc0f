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

// A comparison sees the whole pipeline. A repair keeps the rows of other sinks and other tables, and
// a table that reaches the sink through a function is never left out silently.
func TestVerifySeesPipeline(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs servers; make test runs it")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	_, c := nodes(t, 1, "--embedded-kafka", "127.0.0.1:0")
	src, dst, elsewhere := sideOf(t, "postgres", "p"), sideOf(t, "postgres", ""), sideOf(t, "postgres", "")
	src.exec(ctx, t, "CREATE SCHEMA us")
	for table, id := range map[string]int{
		"public.shared": 1, "us.shared": 11, "public.merged": 1, "us.merged": 11, "public.alone": 1, "us.alone": 11,
		"public.masked": 1,
	} {
		src.exec(ctx, t, "CREATE TABLE "+table+" (id int PRIMARY KEY)", fmt.Sprintf("INSERT INTO %s VALUES (%d)", table, id))
	}
	create(ctx, t, c, "from", src.source)
	for name, topics := range map[string]string{"merge": "p.public.merged,p.us.merged", "mask": "p.public.masked"} {
		create(ctx, t, c, name, map[string]string{
			"connector.class": "transform", "topics": topics, "transform.output.topic": name,
			"transform.mapping": "{'value': value}",
		})
	}
	sink := func(name, topics, url string, more map[string]string) {
		config := map[string]string{
			"connector.class": "sql", "topics": topics, "connection.url": url, "schema.evolution": "evolve",
		}
		maps.Copy(config, more)
		create(ctx, t, c, name, config)
	}
	rows := func(s side, table, want string) {
		t.Helper()
		testkit.Eventually(t, time.Minute, table+" has "+want, func() error {
			var got string
			err := s.db.QueryRowContext(ctx, "SELECT string_agg(id::text, ',' ORDER BY id) FROM "+table).Scan(&got)
			if err != nil || got != want {
				return fmt.Errorf("%s, %w", got, err)
			}
			return nil
		})
	}
	sink("to", "p.public.shared,p.public.alone,merge,mask", dst.url, nil)
	rows(dst, "shared", "1")
	alias := strings.Replace(dst.url, "127.0.0.1", "localhost", 1)
	sink("second", "p.us.shared", alias, map[string]string{"offsets.table": "own"})
	sink("far", "p.us.alone", elsewhere.url, nil)
	rows(dst, "shared", "1,11")
	rows(dst, "merged", "1,11")
	rows(dst, "alone", "1")
	rows(dst, "masked", "1")
	verify := func(ok bool, says string, args ...string) {
		t.Helper()
		args = append([]string{"--url", c.URL, "verify", "table", "--source", "from", "--sink", "to"}, args...)
		out, err := exec.CommandContext(ctx, bin, args...).CombinedOutput()
		if (err == nil) != ok || !strings.Contains(string(out), says) {
			t.Errorf("%v: %v, want %q in:\n%s", args, err, says, out)
		}
	}
	dst.exec(ctx, t, "INSERT INTO alone VALUES (9)", "INSERT INTO masked VALUES (9)")
	verify(false, "connector second may also write", "--repair", "public.shared")
	verify(false, "topic p.us.merged", "--repair", "public.merged", "--sink-table", "merged", "--settle", "1ms")
	verify(true, "extra, repaired", "--repair", "public.alone")
	verify(true, "extra, repaired", "--repair", "public.masked", "--sink-table", "masked", "--settle", "1ms")
	verify(false, "table public.masked was not compared: its rows reach the sink through connector mask")

	// Only the database knows a sink of another cluster.
	dst.exec(ctx, t, "INSERT INTO millrace_offsets (connector, topic, kpartition, next_offset, epoch) VALUES ('asia', 'a.shop.alone', 0, 1, 1)",
		"INSERT INTO alone VALUES (21)")
	verify(false, "connector asia may also write", "--repair", "public.alone")
	rows(dst, "shared", "1,11")
	rows(dst, "merged", "1,11")
	rows(dst, "alone", "1,21")
}
