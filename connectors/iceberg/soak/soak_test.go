//go:build lake

package soak

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/iceberg-go/table"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors/iceberg/icetest"
	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

var (
	bin     = flag.String("bin", "../../../bin", "folder of millrace and millrace-iceberg")
	minutes = flag.Float64("minutes", 3, "duration of the changes")
	rate    = flag.Int("rate", 10, "statements a second")
	pause   = flag.Duration("pause", 20*time.Second, "mean time between faults")
	seed    = flag.Uint64("seed", rand.Uint64(), "seed of changes and faults")
)

// sinks each write the source's table to a table of their name. The two tasks of vectors conflict.
var sinks = map[string]map[string]string{
	"vectors":   {"tasks.max": "2"},
	"positions": {"format.version": "2", "partition.by": "region"},
}

// lab is a cluster with a source, the sinks and their catalog.
type lab struct {
	t       *testing.T
	shop    *shop
	catalog icetest.Catalog
	client  *lake.Catalog
	fleet   *fleet.Fleet
	cluster fleet.Cluster
	spark   *icetest.Spark
	// sparkRuns has the outcome of Spark's start.
	sparkRuns chan error
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// After mixed changes with kills, conflicts and Spark's compactions, five readers see the source's rows.
func TestSoak(t *testing.T) {
	t.Logf("seed %d", *seed)
	length := time.Duration(*minutes * float64(time.Minute))
	l := start(t, length)
	ctx, cancel := context.WithTimeout(t.Context(), length+15*time.Minute)
	defer cancel()
	faults, compactions := map[string]int{}, map[string]int{}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return l.shop.run(ctx, *rate, time.Now().Add(length/2)) })
	g.Go(func() error { return l.disturb(ctx, rand.New(rand.NewPCG(*seed, 2)), faults) })
	g.Go(func() error { defer cancel(); return l.compact(ctx, length, compactions) })
	must(t, g.Wait())
	t.Logf("%d statements; faults: %v; Spark's compactions: %v", l.shop.changes, faults, compactions)
	l.compare()
	l.summarizeLogs()
	for name := range sinks {
		if compactions[name] == 0 || len(faults) == 0 {
			t.Errorf("the run needs a fault, and a compaction of %s by Spark", name)
		}
	}
}

func start(t *testing.T, length time.Duration) *lab {
	server := testkit.MySQL(t)
	db, name := testkit.Database(t, server)
	l := &lab{t: t, catalog: icetest.Postgres(t), shop: &shop{db: db, random: rand.New(rand.NewPCG(*seed, 1))}}
	l.spark = icetest.NewSpark(t, l.catalog.Java)
	l.sparkRuns = make(chan error, 1)
	go func() { _, err := l.spark.SQL("SELECT 1"); l.sparkRuns <- err }()
	must(t, l.shop.create(t.Context(), 2000))
	l.startNodes()
	prefix := testkit.UniqueName("soak")
	l.create(prefix, map[string]string{
		"connector.class": "mysql", "topic.prefix": prefix, "database.include.list": name,
		"database.hostname": server.Host(), "database.port": server.Port(), "database.user": server.User,
		"database.password":                 server.Password,
		"topic.creation.default.partitions": "4", "topic.creation.default.replication.factor": "1",
	})
	for table, own := range sinks {
		config := map[string]string{
			"connector.class": "iceberg", "topics.regex": prefix + `\.` + name + `\.orders`,
			"table.name.format": "shop." + table, "commit.interval.ms": "5000",
			// As in a large table, a compaction rewrites only some files, and each has several parts.
			"table.property.write.target-file-size-bytes": "65536", "table.property.read.split.target-size": "4096",
			"table.property.write.parquet.row-group-limit": "500",
			// Snapshots expire and orphans go within the run. Spark's compactions must take less time.
			"snapshot.max.age.ms": fmt.Sprint(max(length/6, 2*time.Minute).Milliseconds()),
			"orphan.min.age.ms":   fmt.Sprint(max(length/6, 2*time.Minute).Milliseconds()),
		}
		for key, value := range l.catalog.Props {
			config["iceberg.catalog."+key] = value
		}
		maps.Copy(config, own)
		l.create(prefix+"-"+table, config)
	}
	var err error
	l.client, err = lake.Connect(t.Context(), l.catalog.Props)
	must(t, err)
	t.Cleanup(func() { _ = l.client.Close() })
	for name := range sinks {
		testkit.Eventually(t, 2*time.Minute, "the first rows are in "+name, func() error {
			tbl, err := l.client.LoadTable(t.Context(), table.Identifier{"shop", name})
			if err == nil && tbl.CurrentSnapshot() == nil {
				err = fmt.Errorf("no snapshot")
			}
			return err
		})
	}
	t.Logf("%s the first rows are in the tables", time.Now().Format(time.TimeOnly))
	return l
}

func (l *lab) startNodes() {
	t := l.t
	folder, err := filepath.Abs(*bin)
	must(t, err)
	dir, err := os.MkdirTemp("", "soak-iceberg-")
	must(t, err)
	t.Logf("the nodes' logs are in %s, and stay there after a failure", dir)
	l.fleet = &fleet.Fleet{Bin: filepath.Join(folder, "millrace"), Dir: dir, Args: []string{
		"--brokers", testkit.Kafka(t), "--lease-ms", fmt.Sprint(lease.Milliseconds()), "--heartbeat-ms", "1000",
		"--election-timeout-ms", "1600",
	}}
	t.Cleanup(func() {
		if l.fleet.Close(); !t.Failed() {
			_ = os.RemoveAll(dir) // only temporary files
		}
	})
	must(t, l.fleet.Group("node1", "node2", "node3"))
	ctx, cancel := testkit.Context(t, 5*time.Minute)
	defer cancel()
	for _, n := range l.fleet.Nodes {
		must(t, n.WaitReady(ctx))
	}
	l.cluster = fleet.Cluster{Client: api.NewClient(l.fleet.Nodes[0].REST)}
}

func (l *lab) create(name string, config map[string]string) {
	testkit.Eventually(l.t, time.Minute, "create "+name, func() error {
		_, err := l.cluster.PutConfig(l.t.Context(), name, config)
		return err
	})
}

// compact lets Spark rewrite the tables, and counts the outcomes. It returns after length, once Spark
// has compacted each table and changes have followed. In every third round, rows change during the
// compaction, so that Spark must notice the sink's deletes and give up.
func (l *lab) compact(ctx context.Context, length time.Duration, counts map[string]int) error {
	end := time.Now().Add(length)
	if err := <-l.sparkRuns; err != nil {
		return err
	}
	for round := 1; ; round++ {
		sleep(ctx, min(length/8, 2*time.Minute))
		if time.Now().After(end) && counts["vectors"] > 0 && counts["positions"] > 0 {
			return nil
		}
		l.shop.calm.Store(round%3 != 0)
		sleep(ctx, 10*time.Second) // the sinks commit their last deletes
		for name := range sinks {
			if ctx.Err() != nil {
				return nil
			}
			rows, err := l.spark.SQL(fmt.Sprintf(
				"CALL iceberg.system.rewrite_data_files(table => 'shop.%s', options => map('rewrite-all', 'true'))", name))
			if err == nil && round%2 == 0 {
				_, err = l.spark.SQL(fmt.Sprintf("CALL iceberg.system.rewrite_manifests('shop.%s')", name))
			}
			l.t.Logf("%s Spark compacts %s: %q %.150v", time.Now().Format(time.TimeOnly), name, rows, err)
			switch {
			case err != nil && !isConflict(err):
				return fmt.Errorf("the compaction of %s: %w", name, err)
			case err != nil:
				counts["conflict"]++
			case len(rows) == 1 && !strings.HasPrefix(rows[0], "0\t"): // the number of rewritten files
				counts[name]++
			}
		}
		l.shop.calm.Store(false)
	}
}

func isConflict(err error) bool {
	return strings.Contains(err.Error(), "ValidationException") || strings.Contains(err.Error(), "CommitFailedException")
}

// compare waits until the tables have the source's rows, stops the cluster, and asks all readers.
func (l *lab) compare() {
	t := l.t
	want, err := l.shop.rows(t.Context())
	must(t, err)
	_, err = l.cluster.WaitRunning(t.Context(), 5*time.Minute)
	must(t, err)
	deadline := time.Now().Add(5 * time.Minute)
	for name := range sinks {
		for ; time.Now().Before(deadline); sleep(t.Context(), 3*time.Second) {
			if got, err := l.spark.Scan("shop."+name, columns...); err == nil && differences(got, want) == "" {
				break
			}
		}
	}
	l.fleet.Close()
	for name := range sinks {
		tbl, err := l.client.LoadTable(t.Context(), table.Identifier{"shop", name})
		must(t, err)
		file := strings.TrimPrefix(tbl.MetadataLocation(), "file://")
		for reader, read := range map[string]func(*testing.T) ([]string, error){
			"java": func(*testing.T) ([]string, error) { return l.spark.Scan("shop."+name, columns...) },
			"spark": func(*testing.T) ([]string, error) {
				return l.spark.SQL("SELECT " + strings.Join(columns, ", ") + " FROM iceberg.shop." + name)
			},
			"clickhouse": inPython("clickhouse", file), "duckdb": inPython("duckdb", file),
			"pyiceberg": inPython("pyiceberg", l.catalog.Table("shop."+name)),
		} {
			t.Run(name+"/"+reader, func(t *testing.T) {
				got, err := read(t)
				must(t, err)
				if diff := differences(got, want); diff != "" {
					t.Fatal(diff)
				}
				t.Logf("all %d rows are those of the source", len(got))
			})
		}
	}
}

func inPython(reader, where string) func(*testing.T) ([]string, error) {
	return func(t *testing.T) (rows []string, _ error) {
		for _, row := range icetest.Read(t, reader, where, columns...) {
			var values []string
			for _, value := range row {
				values = append(values, strings.Replace(fmt.Sprint(value), "<nil>", "null", 1))
			}
			rows = append(rows, strings.Join(values, "\t"))
		}
		return rows, nil
	}
}

// differences describes the rows that are missing or too many. Empty: there are none.
func differences(got, want []string) string {
	surplus := map[string]int{}
	for _, row := range got {
		surplus[row]++
	}
	for _, row := range want {
		surplus[row]--
	}
	maps.DeleteFunc(surplus, func(_ string, n int) bool { return n == 0 })
	if len(surplus) == 0 {
		return ""
	}
	text := fmt.Sprintf("%d rows for %d of the source; %d differ:", len(got), len(want), len(surplus))
	for _, row := range slices.Sorted(maps.Keys(surplus))[:min(10, len(surplus))] {
		text += fmt.Sprintf("\n%+d %s", surplus[row], row)
	}
	return text
}

// summarizeLogs shows how often the sinks have maintained their tables and met other owners.
func (l *lab) summarizeLogs() {
	var logs string
	for _, n := range l.fleet.Nodes {
		logs += n.Log(1 << 30)
	}
	for _, text := range []string{
		"compacted a table", "removed orphan files", "cannot remove orphan files", "the maintenance of a table failed",
		lake.ErrFenced.Error(), lake.ErrMoved.Error(),
	} {
		l.t.Logf("in the logs: %d × %s", strings.Count(logs, text), text)
	}
}
