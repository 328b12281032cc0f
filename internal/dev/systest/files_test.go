package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// Files in, files out, through the real binary: each row once while the node is killed, finished files are gone, and a line that can't be read is in the dead letter queue.
func TestFiles(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	in, out := t.TempDir(), t.TempDir()
	const each, files = 2000, 6
	for i := range files {
		var b strings.Builder
		b.WriteString("n,file\n")
		for n := range each {
			fmt.Fprintf(&b, "%d,%d\n", n, i)
		}
		if i == 3 {
			b.WriteString("one value\n")
		}
		if err := os.WriteFile(filepath.Join(in, fmt.Sprint(i, ".csv")), []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	f, c := nodes(t, 1, "--brokers", embeddedBroker(t))
	create(ctx, t, c, "in", map[string]string{
		"connector.class": "file-source", "file.path": in, "topic": "rows", "file.minimum.age.ms": "0", "cleanup.policy": "delete", "batch.size": "100",
		"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead", "errors.deadletterqueue.topic.replication.factor": "1",
		"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1",
	})
	create(ctx, t, c, "out", map[string]string{"connector.class": "file", "topics": "rows", "file.path": out, "file.compression.type": "gzip", "rotate.interval.ms": "300"})
	time.Sleep(700 * time.Millisecond)
	f.Nodes[0].Kill()
	if err := f.Nodes[0].Start(); err != nil {
		t.Fatal(err)
	}
	if err := f.Nodes[0].WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "each row is in one file, once, in order", func() error {
		lines, err := exec.CommandContext(ctx, "sh", "-c", "find "+out+" -name '*.jsonl.gz' | sort | xargs zcat").Output()
		if err != nil {
			return err
		}
		next := map[string]int{}
		for line := range strings.Lines(string(lines)) {
			var row struct{ N, File string }
			if err := json.Unmarshal([]byte(line), &row); err != nil {
				t.Fatalf("%q: %v", line, err)
			}
			if row.N != fmt.Sprint(next[row.File]) {
				t.Fatalf("file %s: row %s comes where %d is due", row.File, row.N, next[row.File])
			}
			next[row.File]++
		}
		for i := range files {
			if n := next[fmt.Sprint(i)]; n != each {
				return fmt.Errorf("%d rows of file %d", n, i)
			}
		}
		if left, err := os.ReadDir(in); err != nil || len(left) > 0 {
			return fmt.Errorf("%d files are left: %w", len(left), err)
		}
		dead, _ := exec.CommandContext(ctx, bin, "dlq", "show", "dead", "--url", f.Nodes[0].REST).CombinedOutput()
		if !strings.Contains(string(dead), "one value") || !strings.Contains(string(dead), "1 values instead of 2") {
			return errors.New(string(dead))
		}
		return nil
	})
}
