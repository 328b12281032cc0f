package systest

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/dev/testkit/port"
)

// TestStoredByVersion1 starts a node on what the first release had on disk: every connector goes on where it was, and
// nothing is lost or doubled. testdata/version-1/README.md says what the data holds.
func TestStoredByVersion1(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	dir := t.TempDir()
	unpack(t, "testdata/version-1/data.tar.gz", dir)
	hook := newHook(t)
	broker, err := port.Addr() // with port 0, the node would use the port in the data, which may be taken
	if err != nil {
		t.Fatal(err)
	}
	_, cluster := begin(t, 1, &fleet.Fleet{
		Bin:     bin,
		Dir:     dir,
		WorkDir: dir,
		Args:    []string{"--embedded-kafka", broker},
		Env:     []string{"HOOK=" + hook.URL},
	})

	states := map[string]string{"shop": "STOPPED", "snapshot": "STOPPED", "idle": "PAUSED"}
	testkit.Eventually(t, 30*time.Second, "each connector has the state that it had", func() error {
		all, err := cluster.Expanded(ctx)
		if err != nil {
			return err
		}
		if len(all) != 12 {
			return fmt.Errorf("%d connectors, want 12", len(all))
		}
		for name, c := range all {
			want := states[name]
			if want == "" {
				want = "RUNNING"
			}
			if c.Status.Connector.State != want {
				return fmt.Errorf("%s is %s, want %s", name, c.Status.Connector.State, want)
			}
			for _, task := range c.Status.Tasks {
				if task.State != want {
					return fmt.Errorf("a task of %s is %s: %s", name, task.State, task.Trace)
				}
			}
		}
		return nil
	})
	wantOffset(
		ctx, t, cluster,
		"shop", map[string]any{"file": "binlog.000002", "pos": 1756313.0, "snapshot_completed": true},
	)
	wantOffset(ctx, t, cluster, "snapshot", map[string]any{
		"snapshot": "initial", "snapshot_completed": false, "snapshot_tables": map[string]any{"relgen.big": []any{"100"}},
	})

	info, err := cluster.Get(ctx, "incoming")
	if err != nil {
		t.Fatal(err)
	}
	info.Config["max.records.per.second"] = "0"
	if _, err := cluster.PutConfig(ctx, "incoming", info.Config); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 30*time.Second, "each record of the files is in the sinks' files once", func() error {
		if err := linesOnce(filepath.Join(dir, "out/jsonl/incoming"), 400); err != nil {
			return err
		}
		return linesOnce(filepath.Join(dir, "out/csv/incoming"), 400)
	})
	testkit.Eventually(t, 30*time.Second, "people are told of the other ids, and not again of those before", func() error {
		var want []string
		for id := 100; id < 200; id += 10 {
			want = append(want, fmt.Sprintf("%q", fmt.Sprint(id)))
		}
		if got := hook.sorted(); !slices.Equal(got, want) {
			return fmt.Errorf("told %v, want %v", got, want)
		}
		return nil
	})
	for topic, records := range map[string]int{"incoming": 400, "copied": 20, "shop.relgen.orders": 201} {
		out := millrace(ctx, t, cluster, "verify", "topic", topic)
		if want := fmt.Sprintf("0 missing, 0 extra, 0 changed; %d records", records); !strings.Contains(out, want) {
			t.Errorf("the ledger of %s: want %q in\n%s", topic, want, out)
		}
	}
	if out := millrace(ctx, t, cluster, "verify", "audit", filepath.Join(dir, "audit")); !strings.Contains(out, " whole") {
		t.Errorf("the audit log:\n%s", out)
	}
}

// wantOffset compares members of a connector's only source offset.
func wantOffset(ctx context.Context, t *testing.T, c fleet.Cluster, connector string, want map[string]any) {
	t.Helper()
	got, err := c.Offsets(ctx, connector)
	if err != nil || len(got.Offsets) != 1 {
		t.Fatalf("offsets of %s: %+v, %v", connector, got, err)
	}
	for k, v := range want {
		if a, b := asJSON(t, got.Offsets[0].Offset[k]), asJSON(t, v); a != b {
			t.Errorf("the offset of %s has %s=%s, want %s", connector, k, a, b)
		}
	}
}

func asJSON(t *testing.T, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// linesOnce reports what is missing or too much in the text files of a directory, which are to have n different
// records.
func linesOnce(dir string, n int) error {
	files, err := filepath.Glob(filepath.Join(dir, "*+*"))
	if err != nil {
		return err
	}
	times := map[string]int{}
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			return err
		}
		lines := strings.Split(strings.TrimSpace(string(b)), "\n")
		if strings.HasSuffix(f, ".csv") {
			lines = lines[1:] // the header
		}
		for _, l := range lines {
			if times[l]++; times[l] > 1 {
				return fmt.Errorf("%s is there again, in %s", l, f)
			}
		}
	}
	if len(times) != n {
		return fmt.Errorf("%d records in %s, want %d", len(times), dir, n)
	}
	return nil
}

// hook takes messages for people.
type hook struct {
	*httptest.Server
	mu   sync.Mutex
	told []string
}

func newHook(t *testing.T) *hook {
	h := &hook{}
	h.Server = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		h.mu.Lock()
		defer h.mu.Unlock()
		h.told = append(h.told, string(b))
	}))
	t.Cleanup(h.Close)
	return h
}

func (h *hook) sorted() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Sorted(slices.Values(h.told))
}

// unpack writes the files of a packed directory into dir.
func unpack(t *testing.T, archive, dir string) {
	t.Helper()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o755)
		} else {
			var b []byte
			if b, err = io.ReadAll(r); err == nil {
				err = os.WriteFile(path, b, 0o644)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
