package filesource

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/versioned"
)

// drained returns the number of records before the answer to a Drain.
func drained(t *testing.T, s *source, k *topic) int {
	t.Helper()
	ctx, cancel := testkit.Context(t, time.Minute)
	defer cancel()
	before := len(k.values)
	for s.Drain(); ; {
		b, err := s.Poll(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if b.Drained {
			return len(k.values) - before
		}
		k.commit(t, s, []*connectors.Batch{b})
	}
}

// overwrite writes a file in place, and always gives it the same time.
func overwrite(t *testing.T, path string, content []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.Write(content)
	at := time.Unix(1e9, 0)
	if err = errors.Join(err, f.Truncate(int64(len(content))), f.Close(), os.Chtimes(path, at, at)); err != nil {
		t.Fatal(err)
	}
}

func TestCorrectionInTheMiddle(t *testing.T) {
	t.Parallel()
	for _, end := range []string{".csv", ".jsonl", ".csv.gz", ".parquet", ".avro"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			dir, k := t.TempDir(), &topic{}
			var s *source
			for i, step := range []struct {
				rows, value int
				restarts    bool
			}{{400, 1, true}, {400, 2, false}, {400, 1, false}, {401, 3, false}, {401, 4, true}} {
				if step.restarts && s != nil {
					_ = s.Close()
				}
				rows := rowsOf(0, step.rows)
				rows[200].File = int64(step.value)
				overwrite(t, filepath.Join(dir, "a"+end), written(t, end, rows))
				if step.restarts {
					s = opened(t, k, Path, dir, Interval, "3600000")
				}
				if got := drained(t, s, k); got != step.rows {
					t.Fatalf("version %d gives %d records", i, got)
				}
			}
			_ = s.Close()
			maps.DeleteFunc(k.offsets, func(key string, _ map[string]any) bool { return strings.Contains(key, `"note"`) })
			if got := drained(t, opened(t, k, Path, dir), k); got != 0 {
				t.Errorf("an offset without a checksum gives %d records", got)
			}
		})
	}
}

func TestCorrectionDuringRead(t *testing.T) {
	t.Parallel()
	for _, n := range []string{"50", "600"} { // before the position, and in the reader's buffer
		dir, k, text := t.TempDir(), &topic{}, written(t, ".jsonl", rowsOf(0, 1000))
		overwrite(t, filepath.Join(dir, "a.jsonl"), text)
		s := opened(t, k, Path, dir, BatchSize, "100")
		until(t, s, k, func() bool { return len(k.values) > 0 })
		corrected := `7,"n":` + n + ","
		overwrite(t, filepath.Join(dir, "a.jsonl"), bytes.Replace(text, []byte(`0,"n":`+n+","), []byte(corrected), 1))
		if drained(t, s, k); !strings.Contains(strings.Join(texts(k.values), ""), corrected) {
			t.Errorf("row %s is not corrected", n)
		}
	}
}

func TestCorrectedObject(t *testing.T) {
	t.Parallel()
	config, put := inBucket(t)
	k, ignore := &topic{}, func([]record.Record) error { return nil }
	s := opened(t, k, config...)
	whole := &wholeFiles{source: s}
	put("a.csv", []byte("id,v\n1,19\n"))
	drained(t, s, k)
	parts, err := whole.Parts(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := whole.Read(t.Context(), parts[0], ignore); err != nil {
		t.Fatal(err)
	}
	put("a.csv", []byte("id,v\n1,91\n"))
	if got := drained(t, s, k); got != 1 {
		t.Errorf("the correction gives %d records", got)
	}
	if err := whole.Read(t.Context(), parts[0], ignore); !errors.Is(err, versioned.ErrChanged) {
		t.Errorf("the read of the former version ends with %v", err)
	}
}

func TestTouchRepeatsNoRecord(t *testing.T) {
	t.Parallel()
	dir, k := t.TempDir(), &topic{}
	good, bad := filepath.Join(dir, "a.jsonl"), filepath.Join(dir, "b.jsonl")
	overwrite(t, good, []byte("{}\n"))
	overwrite(t, bad, []byte("{}\nx\n"))
	s := opened(t, k, Path, dir)
	drained(t, s, k)
	now := time.Now()
	if err := errors.Join(os.Chtimes(good, now, now), os.Chtimes(bad, now, now)); err != nil {
		t.Fatal(err)
	}
	if got := drained(t, s, k); got != 0 {
		t.Errorf("got %d records", got)
	}
}

func TestChecksOfGrowingLog(t *testing.T) {
	t.Parallel()
	k, f, now := &known{}, found{}, time.Now()
	var checked int64
	for range 10000 { // seconds, each with another megabyte
		now, f.size, f.ctime = now.Add(time.Second), f.size+1e6, f.ctime+1
		if k.needsCheck(f, false, now) {
			checked, k.checked, k.version.CTime = checked+k.version.Sum.Bytes, now, f.ctime
		}
		k.tried, k.version.Sum.Bytes = f, f.size
	}
	if checked > 10*f.size || !k.needsCheck(f, true, now) || !k.needsCheck(f, false, now.Add(time.Hour)) {
		t.Errorf("%d bytes were checked of %d, or the last append never is", checked, f.size)
	}
	k.version.CTime = f.ctime
	if k.needsCheck(f, true, now.Add(time.Hour)) {
		t.Error("an unchanged file is checked again")
	}
}
