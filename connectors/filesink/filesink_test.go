package filesink

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/klauspost/compress/zstd"
	"github.com/minio/minio-go/v7"
	"github.com/parquet-go/parquet-go"
	"github.com/twmb/avro/ocf"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/bucket"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

var tp0 = connectors.TopicPartition{Topic: "t", Partition: 0}

// place is where files go, and how a reader gets them.
type place struct {
	config map[string]string
	// files gives what a reader sees, by name.
	files func(testing.TB) map[string][]byte
}

func onDisk(t testing.TB) place {
	dir := t.TempDir()
	return place{map[string]string{Path: dir}, func(t testing.TB) map[string][]byte { return tree(t, dir) }}
}

func tree(t testing.TB, dir string) map[string][]byte {
	t.Helper()
	out := map[string][]byte{}
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() || d.Name()[0] == '.' || d.Name()[0] == '_' || strings.HasPrefix(d.Name(), plainState) || strings.HasSuffix(path, ".part") && !strings.Contains(path, ".jsonl.part") {
			return err
		}
		name, _ := filepath.Rel(dir, path)
		out[name], err = os.ReadFile(path)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// inBucket is a bucket on the tests' S3 server. With headers in deaf it is on one in this process that passes over them.
func inBucket(t testing.TB, via func(string) string, deaf ...string) place {
	name, server := "lake", testkit.S3{Region: "eu-central-1", AccessKey: "lake", SecretKey: "lake-secret"}
	if deaf == nil {
		server = testkit.S3Server(t)
		name = server.Bucket(t)
	} else {
		fake := gofakes3.New(s3mem.New()).Server()
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			for _, h := range deaf {
				r.Header.Del(h)
			}
			fake.ServeHTTP(w, r)
		}))
		t.Cleanup(srv.Close)
		server.Addr = srv.Listener.Addr().String()
	}
	at := "s3://" + name + "/raw"
	config := map[string]string{Path: at, bucket.URL: "http://" + server.Addr, bucket.Region: server.Region, bucket.AccessKey: server.AccessKey, bucket.SecretKey: server.SecretKey}
	v, problems := spec.Parse(config)
	if len(problems) > 0 {
		t.Fatal(configdef.AsError(problems))
	}
	b, err := bucket.Open(v, at)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	if deaf != nil {
		if err := b.MakeBucket(context.Background(), name, minio.MakeBucketOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if via != nil {
		config[bucket.URL] = "http://" + via(server.Addr)
	}
	return place{config, func(t testing.TB) map[string][]byte {
		t.Helper()
		out := map[string][]byte{}
		for o := range b.Client.ListObjects(t.Context(), b.Name, minio.ListObjectsOptions{Prefix: b.Prefix, Recursive: true}) {
			if o.Err != nil {
				t.Fatal(o.Err)
			}
			if strings.HasSuffix(o.Key, "/"+hiddenState) {
				continue
			}
			r, _, _, err := b.GetObject(t.Context(), b.Name, o.Key, minio.GetObjectOptions{})
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(r)
			if err != nil {
				t.Fatal(err)
			}
			_ = r.Close()
			out[strings.TrimPrefix(o.Key, b.Prefix)] = body
		}
		return out
	}}
}

func opened0(t testing.TB, epoch uint64, configs ...map[string]string) *task {
	t.Helper()
	k := &task{}
	err := k.Open(context.Background(), connectors.TaskContext{Config: merged(configs...), Logger: slog.New(slog.DiscardHandler), Epoch: epoch})
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func merged(configs ...map[string]string) map[string]string {
	out := map[string]string{}
	for _, c := range configs {
		maps.Copy(out, c)
	}
	return out
}

func recs(from, n int64) []record.Record {
	out := make([]record.Record, n)
	for i := range out {
		out[i] = record.Record{Topic: "t", Offset: from + int64(i), Value: fmt.Appendf(nil, `{"n":%d}`, from+int64(i))}
	}
	return out
}

// cellsOf gives each row of a file as text: of JSON lines the line, of others the row's own columns with commas.
func cellsOf(t testing.TB, name string, b []byte) (out []string) {
	t.Helper()
	fail := func(err error) {
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	if plain, ok := strings.CutSuffix(name, ".gz"); ok {
		z, err := gzip.NewReader(bytes.NewReader(b))
		fail(err)
		b, err = io.ReadAll(z)
		fail(err)
		name = plain
	}
	if plain, ok := strings.CutSuffix(name, ".zst"); ok {
		z, err := zstd.NewReader(bytes.NewReader(b))
		fail(err)
		defer z.Close()
		b, err = io.ReadAll(z)
		fail(err)
		name = plain
	}
	switch {
	case strings.HasSuffix(name, ".parquet"):
		f, err := parquet.OpenFile(bytes.NewReader(b), int64(len(b)))
		fail(err)
		r := parquet.NewGenericReader[any](f)
		defer r.Close()
		rows := make([]parquet.Row, f.NumRows())
		if _, err := r.ReadRows(rows); !errors.Is(err, io.EOF) {
			fail(err)
		}
		for _, row := range rows {
			var cells []string
			for _, v := range row[added:] {
				cells = append(cells, v.String())
			}
			out = append(out, strings.Join(cells, ","))
		}
	case strings.HasSuffix(name, ".avro"):
		r, err := ocf.NewReader(bytes.NewReader(b))
		fail(err)
		for {
			var row map[string]any
			err := r.Decode(&row)
			if errors.Is(err, io.EOF) {
				return out
			}
			fail(err)
			var cells []string
			for _, f := range r.Schema().Root().Fields[added:] {
				cells = append(cells, fmt.Sprint(row[f.Name]))
			}
			out = append(out, strings.Join(cells, ","))
		}
	default:
		for l := range strings.Lines(string(b)) {
			out = append(out, strings.TrimSuffix(l, "\n"))
		}
		if strings.HasSuffix(name, ".csv") {
			for i := range out {
				out[i] = strings.SplitN(out[i], ",", added+1)[added]
			}
			out = out[1:]
		}
	}
	return out
}

// added is how many columns add.fields adds without being asked.
const added = 3

func (p place) rows(t testing.TB) (out []string) {
	t.Helper()
	files := p.files(t)
	for _, name := range sorted(files) {
		out = append(out, cellsOf(t, name, files[name])...)
	}
	return out
}

func sorted(m map[string][]byte) []string {
	var out []string
	for k := range m {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}

var errFlaky = errors.New("injected")

// flaky is a store whose steps fail before or after they are done.
type flaky struct {
	store
	mu  sync.Mutex // guards rng, because a task works on several folders at once
	rng *rand.Rand
}

func (f *flaky) failsNow() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.rng.IntN(12) == 0
}

func (f *flaky) step(do func() error) error {
	if f.failsNow() {
		return errFlaky
	}
	if err := do(); err != nil {
		return err
	}
	if f.failsNow() {
		return errFlaky
	}
	return nil
}

func (f *flaky) create(ctx context.Context, name string) (d draft, err error) {
	err = f.step(func() error { d, err = f.store.create(ctx, name); return err })
	return &flakyDraft{d, f}, err
}

func (f *flaky) publish(ctx context.Context, s sealed) error {
	return f.step(func() error { return f.store.publish(ctx, s) })
}

type flakyDraft struct {
	draft
	f *flaky
}

func (d *flakyDraft) write(ctx context.Context, b []byte) error {
	if d.f.failsNow() {
		return errFlaky // afterwards is for the store to hide: it knows whether it has counted the bytes
	}
	return d.draft.write(ctx, b)
}

func (d *flakyDraft) seal(ctx context.Context) (s sealed, err error) {
	err = d.f.step(func() error { s, err = d.draft.seal(ctx); return err })
	return s, err
}

type flakyLedger struct {
	ledger
	f *flaky
}

func (l *flakyLedger) save(ctx context.Context, b []byte) error {
	return l.f.step(func() error { return l.ledger.save(ctx, b) })
}

// crash leaves everything as it is, but for what a dead process can't hold.
func (t *task) crash() {
	for _, p := range t.parts {
		for _, f := range append(slices.Clone(p.full), sortedFiles(p)...) {
			d := f.draft
			if w, ok := d.(*flakyDraft); ok {
				d = w.draft
			}
			if d, ok := d.(*diskDraft); ok {
				if !f.closed { // what a crash lets through of it is anybody's guess
					_, _ = d.f.WriteAt([]byte(`{"n":half a li`), d.size)
				}
				_ = d.f.Close()
			}
		}
		p.led.close()
	}
	t.store.close()
}

func sortedFiles(p *part) (out []*file) {
	for _, f := range p.files {
		out = append(out, f)
	}
	return out
}

// I2, I3: whatever fails at whatever step, and whatever a crash or the task's end leaves behind, going on from the offset that the files tell gives each record once, in
// order; and the group's offset is never beyond what is durable.
func TestCrashAnywhere(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		seeds  uint64
		config map[string]string
		s3     bool
	}{
		"jsonl":       {15, map[string]string{RotateBytes: "500"}, false},
		"jsonl.gz":    {15, map[string]string{RotateRecords: "50", Compression: "gzip"}, false},
		"partitioned": {15, map[string]string{RotateRecords: "30", Compression: "zstd", Layout: "minute=${mm}"}, false},
		"s3":          {6, map[string]string{RotateRecords: "50"}, true},
		"s3 parts":    {6, map[string]string{RotateRecords: "30", Layout: "minute=${mm}"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range c.seeds {
				at := onDisk(t)
				if c.s3 {
					at = inBucket(t, nil)
				}
				crashes(t, seed, at, merged(at.config, c.config))
			}
		})
	}
}

func crashes(t *testing.T, seed uint64, at place, config map[string]string) {
	t.Helper()
	const total = 400
	rng := rand.New(rand.NewPCG(seed, 1))
	durable, epoch := int64(0), uint64(0)
	batch := func(from, n int64) []record.Record {
		out := recs(from, n)
		for i := range out {
			out[i].TimestampMS = out[i].Offset % 3 * 60_000 // three directories, where times make them
		}
		return out
	}
	for durable < total {
		epoch++
		k := opened0(t, epoch, config)
		offsets, err := k.Offsets(t.Context(), []connectors.TopicPartition{tp0})
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		next := max(offsets[tp0], 0)
		if next < durable {
			t.Fatalf("seed %d: the files say %d, the group was told of %d", seed, next, durable)
		}
		f := &flaky{store: k.store, rng: rng}
		k.store, k.parts[tp0].led = f, &flakyLedger{k.parts[tp0].led, f}
		for range 1 + rng.IntN(12) {
			n := 1 + rng.Int64N(20)
			records := batch(next, n)
			if err := k.Put(t.Context(), records); err != nil {
				t.Fatal(err)
			}
			tries := 0
			for err = k.Flush(t.Context()); err != nil && tries < 3; tries++ { // in place, as the worker does
				if !errors.Is(err, errFlaky) {
					t.Fatalf("seed %d: %v", seed, err)
				}
				if err := k.Put(t.Context(), records); err != nil {
					t.Fatal(err)
				}
				err = k.Flush(t.Context())
			}
			if err != nil {
				break
			}
			next += n
			durable = next
			if held, ok := k.Held()[tp0]; ok {
				durable = held
			}
		}
		if rng.IntN(2) == 0 {
			k.crash()
		} else if err := k.Close(); err != nil { // as after an error, or when the task moves
			t.Fatal(err)
		}
	}
	k := opened0(t, epoch+1, config, map[string]string{RotateRecords: "1"})
	offsets, err := k.Offsets(t.Context(), []connectors.TopicPartition{tp0})
	if err != nil {
		t.Fatal(err)
	}
	const more = 300 // beyond what any file has ahead of the offset
	to := offsets[tp0] + more
	if err := k.Put(t.Context(), batch(offsets[tp0], more)); err != nil {
		t.Fatal(err)
	}
	if err := k.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := k.Close(); err != nil {
		t.Fatal(err)
	}
	var got []int
	files := at.files(t)
	for _, name := range sorted(files) {
		last := -1
		for _, l := range cellsOf(t, name, files[name]) {
			var n int
			if _, err := fmt.Sscanf(l, `{"n":%d}`, &n); err != nil || n <= last {
				t.Fatalf("seed %d: %s: line %s after %d", seed, name, l, last)
			}
			last = n
			got = append(got, n)
		}
	}
	slices.Sort(got)
	for i := range got {
		if got[i] != i {
			t.Fatalf("seed %d: want %d, got %d: lost or twice", seed, i, got[i])
		}
	}
	if int64(len(got)) != to {
		t.Fatalf("seed %d: %d lines, want %d", seed, len(got), to)
	}
}

func TestRedeliveryAndRefusals(t *testing.T) {
	t.Parallel()
	at := onDisk(t)
	k := opened0(t, 1, at.config)
	defer k.Close()
	for range 2 { // the second time changes nothing
		if err := k.Put(t.Context(), recs(0, 5)); err != nil {
			t.Fatal(err)
		}
		if err := k.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if got := at.rows(t); len(got) != 5 {
		t.Errorf("%d lines after a redelivery, want 5", len(got))
	}
	err := k.Put(t.Context(), []record.Record{{Topic: "t", Offset: 5, Value: []byte("a\nb")}})
	if err == nil || !strings.Contains(err.Error(), "line break") {
		t.Errorf("a value of two lines: %v", err)
	}
	other := opened0(t, 2, at.config)
	defer other.Close()
	if _, err := other.Offsets(t.Context(), []connectors.TopicPartition{tp0}); err == nil || !connectors.IsRetriable(err) {
		t.Errorf("a second writer: %v, want to be told to wait", err)
	}
}

// I1: an older owner is kept out, also by stores that pass over conditions.
func TestFencedInBucket(t *testing.T) {
	t.Parallel()
	for name, deaf := range map[string][]string{"conditions": nil, "none": {"If-Match", "If-None-Match"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			at := inBucket(t, nil, deaf...)
			config := merged(at.config, map[string]string{RotateRecords: "1"})
			old := opened0(t, 5, config)
			defer old.Close()
			if err := errors.Join(old.Put(t.Context(), recs(0, 3)), old.Flush(t.Context()), old.Put(t.Context(), recs(3, 3))); err != nil {
				t.Fatal(err)
			}
			if blind := old.store.(*objects).blind.Load(); blind != (deaf != nil) {
				t.Errorf("blind %v", blind)
			}
			k := opened0(t, 6, config)
			defer k.Close()
			offsets, err := k.Offsets(t.Context(), []connectors.TopicPartition{tp0})
			if err != nil || offsets[tp0] != 3 {
				t.Fatalf("%v %v, want 3", offsets, err)
			}
			if err := old.Flush(t.Context()); !errors.Is(err, errTaken) {
				t.Errorf("an older owner: %v, want %v", err, errTaken)
			}
			if err := errors.Join(k.Put(t.Context(), recs(3, 2)), k.Flush(t.Context())); err != nil {
				t.Fatal(err)
			}
			late := opened0(t, 4, config)
			defer late.Close()
			if _, err := late.Offsets(t.Context(), []connectors.TopicPartition{tp0}); !errors.Is(err, errTaken) || connectors.IsRetriable(err) {
				t.Errorf("an older one that comes late: %v, want %v", err, errTaken)
			}
			if got := at.rows(t); len(got) != 5 {
				t.Errorf("%v, want 5 records", got)
			}
		})
	}
}

// What an older version left goes on: its state names one file in the making.
func TestStateOfVersion1(t *testing.T) {
	t.Parallel()
	at := onDisk(t)
	dir := filepath.Join(at.config[Path], "t", "0")
	for name, text := range map[string]string{
		"state": `{"file":"00000000000000000003.jsonl","size":16,"next":5,"epoch":7}`, "00000000000000000000.jsonl": "{\"n\":0}\n{\"n\":1}\n{\"n\":2}\n",
		"00000000000000000003.jsonl.part": "{\"n\":3}\n{\"n\":4}\n{\"n\":5",
	} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	k := opened0(t, 8, at.config)
	defer k.Close()
	offsets, err := k.Offsets(t.Context(), []connectors.TopicPartition{tp0})
	if err != nil || offsets[tp0] != 5 {
		t.Fatalf("%v %v, want 5", offsets, err)
	}
	if err := errors.Join(k.Put(t.Context(), recs(5, 2)), k.Flush(t.Context())); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(dir, "00000000000000000003.jsonl.part"))
	if want := "{\"n\":3}\n{\"n\":4}\n{\"n\":5}\n{\"n\":6}\n"; err != nil || string(b) != want {
		t.Errorf("%q %v, want %q", b, err, want)
	}
	state, err := os.ReadFile(filepath.Join(dir, "state"))
	if want := `{"file":"00000000000000000003.jsonl","size":32,"next":7,"epoch":8}`; err != nil || string(state) != want {
		t.Errorf("%s %v, want %s, which the older version reads too", state, err, want)
	}
}
