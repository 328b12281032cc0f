package systest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/dev/testkit/port"
	"github.com/millrace/millrace/internal/kafka"
)

// version2 is a node that runs on data of the second release. testdata/version-2/README.md describes the data.
type version2 struct {
	fleet.Cluster
	dir   string
	kafka kafka.Config
	admin *kafka.Admin
}

// startVersion2 starts a node on the unpacked data in dir.
func startVersion2(ctx context.Context, t *testing.T, dir string, args ...string) version2 {
	t.Helper()
	broker, err := port.Addr() // with port 0, the node would use the port in the data, which may be taken
	if err != nil {
		t.Fatal(err)
	}
	_, cluster := begin(t, 1, &fleet.Fleet{
		Bin: bin, Dir: dir, WorkDir: dir, Args: append([]string{"--embedded-kafka", broker}, args...),
	})
	v := version2{Cluster: cluster, dir: dir, kafka: kafka.Config{Brokers: []string{broker}}}
	v.admin, _ = kafkaClients(ctx, t, broker)
	return v
}

// TestStoredByVersion2 starts a node on the data of the second release. The history and the quarantines remain,
// every connector continues, and no record is lost or doubled.
func TestStoredByVersion2(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	dir := t.TempDir()
	unpack(t, "testdata/version-2/data.tar.gz", dir)
	v := startVersion2(ctx, t, dir)

	history := v.checkHistory(ctx, t)
	v.checkFiles(ctx, t)
	for _, part := range []string{"snapshot", "log"} {
		v.checkSources(ctx, t, part)
		v.checkUndo(ctx, t, part, history)
	}
	v.checkHistoryTopic(ctx, t)
}

// checkHistory compares the history with the response of the second release, and returns it, newest first.
func (v version2) checkHistory(ctx context.Context, t *testing.T) []api.Change {
	t.Helper()
	var want api.Changes
	text, err := os.ReadFile(filepath.Join(v.dir, "history.json"))
	if err == nil {
		err = json.Unmarshal(text, &want)
	}
	if err != nil {
		t.Fatal(err)
	}
	got, err := v.Changes(ctx, api.ChangesQuery{})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(&want, got); diff != "" {
		t.Fatalf("the history of the second release (-) and of this one (+):\n%s", diff)
	}
	return got.Changes
}

// checkFiles checks the connectors that were running when the node was killed.
func (v version2) checkFiles(ctx context.Context, t *testing.T) {
	t.Helper()
	for name, change := range map[string][2]string{
		"incoming":    {"max.records.per.second", "0"},
		"files-jsonl": {"rotate.interval.ms", "200"}, // finishes the last file
		"files-csv":   {"rotate.interval.ms", "200"},
	} {
		v.waitTask(ctx, t, name, "RUNNING", "")
		info, err := v.Get(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		info.Config[change[0]] = change[1]
		if _, err := v.PutConfig(ctx, name, info.Config); err != nil {
			t.Fatal(err)
		}
	}
	lines, err := os.OpenFile(filepath.Join(v.dir, "lines.jsonl"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer lines.Close()
	if _, err := lines.WriteString("{\"n\":21}\n"); err != nil {
		t.Fatal(err)
	}
	for _, format := range []string{"jsonl", "csv"} {
		testkit.Eventually(t, time.Minute, "the "+format+" files have each record once", func() error {
			return linesOnce(filepath.Join(v.dir, "out", format, "incoming"), 400)
		})
	}
	v.waitValues(ctx, t, "copied", numbered(`{"n":%d}`, 1, 21))
	for topic, records := range map[string]int{"incoming": 400, "lines": 21, "copied": 21} {
		out := millrace(ctx, t, v.Cluster, "verify", "topic", topic)
		if want := fmt.Sprintf("0 missing, 0 extra, 0 changed; %d records", records); !strings.Contains(out, want) {
			t.Errorf("the ledger of %s: want %q in\n%s", topic, want, out)
		}
	}
}

// checkSources checks the quarantine and the offsets in one part of the Raft state.
func (v version2) checkSources(ctx context.Context, t *testing.T, part string) {
	t.Helper()
	crashed, moved, noted := part+"-crashed", part+"-moved", part+"-noted"
	v.waitTask(ctx, t, crashed, "FAILED", "3 workers in a row died")
	if err := v.Restart(ctx, crashed, true, true); err != nil {
		t.Fatal(err)
	}
	v.waitTask(ctx, t, crashed, "RUNNING", "")
	wantOffset(ctx, t, v.Cluster, crashed, map[string]any{"position": 151})

	resume(ctx, t, v.Cluster, moved)
	v.waitValues(ctx, t, moved, append(numbered("line %d", 1, 20), numbered("line %d", 11, 20)...))

	// Only the Raft state knows that this source had offsets. Without that note, it would read its file again.
	if err := v.admin.DeleteTopic(ctx, part+"-offsets"); err != nil {
		t.Fatal(err)
	}
	resume(ctx, t, v.Cluster, noted)
	v.waitTask(ctx, t, noted, "FAILED", "offsets reset "+noted)
}

// checkUndo undoes a change of a config and a deletion in one part of the Raft state.
func (v version2) checkUndo(ctx context.Context, t *testing.T, part string, history []api.Change) {
	t.Helper()
	for _, c := range []struct{ name, kind, flushSize string }{
		{part + "-changed", "config", "1"}, {part + "-deleted", "deleted", "4"},
	} {
		i := slices.IndexFunc(history, func(x api.Change) bool { return x.Name == c.name && x.Kind == c.kind })
		millrace(ctx, t, v.Cluster, "cluster", "undo", fmt.Sprint(history[i].ID))
		if info, err := v.Get(ctx, c.name); err != nil || info.Config["flush.size"] != c.flushSize {
			t.Errorf("%s after the undo: %+v, %v; want flush.size=%s", c.name, info, err, c.flushSize)
		}
	}
}

// checkHistoryTopic checks that the node adds the new changes to the topic, and repeats none of the old ones.
func (v version2) checkHistoryTopic(ctx context.Context, t *testing.T) {
	t.Helper()
	history, err := v.Changes(ctx, api.ChangesQuery{})
	if err != nil {
		t.Fatal(err)
	}
	var want []uint64
	for _, c := range slices.Backward(history.Changes) {
		want = append(want, c.ID)
	}
	testkit.Eventually(t, time.Minute, "the topic has each change once", func() error {
		var got []uint64
		err := kafka.ReadToEnd(ctx, v.kafka, v.admin, "__millrace-history", nil, func(m kafka.Fetched) error {
			var c api.Change
			err := json.Unmarshal(m.Value, &c)
			got = append(got, c.ID)
			return err
		})
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("changes %v, want %v", got, want)
		}
		return err
	})
}

// waitTask waits until a connector's only task has a state, and a text in its trace.
func (v version2) waitTask(ctx context.Context, t *testing.T, name, state, trace string) {
	t.Helper()
	testkit.Eventually(t, time.Minute, "the task of "+name+" is "+state, func() error {
		s, err := v.Status(ctx, name)
		if err == nil && (len(s.Tasks) != 1 || s.Tasks[0].State != state || !strings.Contains(s.Tasks[0].Trace, trace)) {
			err = fmt.Errorf("%+v, want the trace %q", s, trace)
		}
		return err
	})
}

// waitValues waits until a topic has exactly these values.
func (v version2) waitValues(ctx context.Context, t *testing.T, topic string, want []string) {
	t.Helper()
	testkit.Eventually(t, time.Minute, "topic "+topic+" is complete", func() error {
		var got []string
		err := kafka.ReadToEnd(ctx, v.kafka, v.admin, topic, nil, func(m kafka.Fetched) error {
			got = append(got, string(m.Value))
			return nil
		})
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("values %q, want %q", got, want)
		}
		return err
	})
}

// numbered formats each number from first to last.
func numbered(format string, first, last int) (out []string) {
	for n := first; n <= last; n++ {
		out = append(out, fmt.Sprintf(format, n))
	}
	return out
}

// TestIcebergOfVersion2 resumes Iceberg sinks on tables of the second release. DuckDB must find each row once.
func TestIcebergOfVersion2(t *testing.T) {
	t.Parallel()
	testkit.Integration(t, "millrace-iceberg and DuckDB")
	if runtime.GOOS != "linux" {
		t.Skip("SKIP: the tables' paths need Linux")
	}
	ctx, cancel := testkit.Context(t, 8*time.Minute)
	defer cancel()
	dir, python := t.TempDir(), testkit.PythonWith(t, "duckdb")
	unpack(t, "testdata/version-2/iceberg.tar.gz", dir)
	plugin := filepath.Join(dir, "plugins/iceberg")
	build := exec.CommandContext(ctx, "go", "build", "-o", filepath.Join(plugin, "millrace-iceberg"), ".")
	build.Dir = "../../../connectors/iceberg"
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	v := startVersion2(ctx, t, dir, "--plugin.path", filepath.Dir(plugin))

	// The group of lake3 goes back, as after a crash between the commits of table and group. Then only the offsets in
	// the table prevent double rows in visits, which has no key.
	start := map[kafka.TopicPartition]int64{{Topic: "changes"}: 0}
	if err := v.admin.CommitGroupOffsets(ctx, "connect-lake3", start); err != nil {
		t.Fatal(err)
	}
	resume(ctx, t, v.Cluster, "lake2")
	resume(ctx, t, v.Cluster, "lake3")

	want := map[string]string{}
	for id := range 200 {
		want["visits"] += fmt.Sprintln(id, "new")
		if id%10 == 0 {
			want["orders"] += fmt.Sprintln(id, "paid")
		} else if id%10 != 1 {
			want["orders"] += fmt.Sprintln(id, "new")
		}
	}
	for _, table := range []string{"v2/orders", "v2/visits", "v3/orders", "v3/visits"} {
		testkit.Eventually(t, time.Minute, table+" has each row once", func() error {
			query := "SELECT id, status FROM iceberg_scan('/proc/self/cwd/lake/" + table + "')"
			read := exec.CommandContext(ctx, python, "-c", duckIceberg, query)
			read.Dir = plugin
			got, err := read.CombinedOutput()
			if err != nil {
				return fmt.Errorf("%w\n%s", err, got)
			}
			if diff := cmp.Diff(want[filepath.Base(table)], string(got)); diff != "" {
				return fmt.Errorf("expected rows (-) and the table's (+):\n%s", diff)
			}
			return nil
		})
	}
}
