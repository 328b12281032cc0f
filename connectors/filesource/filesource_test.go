package filesource

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/big"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/klauspost/compress/zstd"
	"github.com/minio/minio-go/v7"
	"github.com/parquet-go/parquet-go"
	"github.com/twmb/avro"
	"github.com/twmb/avro/ocf"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/bucket"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// topic is what the worker keeps: records and offsets that were committed together.
type topic struct {
	mu      sync.Mutex // guards: offsets
	offsets map[string]map[string]any
	values  []any
}

func (k *topic) stored(_ context.Context, partition map[string]any) (map[string]any, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	b, err := json.Marshal(partition)
	return k.offsets[string(b)], err
}

func (k *topic) commit(t testing.TB, s *source, batches []*connectors.Batch) {
	t.Helper()
	for _, b := range batches {
		key, err := json.Marshal(b.Offset.Partition)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range b.Records {
			k.values = append(k.values, r.Value)
		}
		k.mu.Lock()
		if k.offsets == nil {
			k.offsets = map[string]map[string]any{}
		}
		for _, note := range b.Notes {
			name, _ := json.Marshal(note.Partition)
			k.offsets[string(name)] = note.Position
			if note.Position == nil {
				delete(k.offsets, string(name))
			}
		}
		if b.Offset.Position == nil {
			delete(k.offsets, string(key))
		} else {
			k.offsets[string(key)] = b.Offset.Position
		}
		k.mu.Unlock()
		if err := s.Committed(t.Context(), b.Offset); err != nil {
			t.Fatal(err)
		}
	}
}

func opened(t testing.TB, k *topic, config ...string) *source {
	t.Helper()
	c := map[string]string{Topic: "t", Interval: "5", MinimumAge: "0"}
	for i := 0; i < len(config); i += 2 {
		c[config[i]] = config[i+1]
	}
	s := &source{}
	err := s.Open(t.Context(), connectors.SourceContext{TaskContext: connectors.TaskContext{Config: c, Logger: slog.New(slog.DiscardHandler), Report: func(map[string]string) {}}, Offset: k.stored})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// until polls and commits until done says so.
func until(t testing.TB, s *source, k *topic, done func() bool) {
	t.Helper()
	ctx, cancel := testkit.Context(t, 30*time.Second)
	defer cancel()
	for !done() {
		b, err := s.Poll(ctx)
		if err != nil {
			t.Fatalf("%v, with %d records", err, len(k.values))
		}
		k.commit(t, s, []*connectors.Batch{b})
	}
}

type row struct {
	File int64  `parquet:"file" avro:"file"`
	N    int64  `parquet:"n" avro:"n"`
	Text string `parquet:"text" avro:"text"`
}

func rowsOf(file, n int) (out []row) {
	for i := range n {
		out = append(out, row{int64(file), int64(i), fmt.Sprintf("%d \"quoted\",\nü %s", i, strings.Repeat("x", i%50))})
	}
	return out
}

// written is a file in one of the formats, by the end of its name.
func written(t testing.TB, end string, rows []row) []byte {
	t.Helper()
	var b bytes.Buffer
	var w io.Writer = &b
	finish := func() error { return nil }
	switch {
	case strings.HasSuffix(end, ".gz"):
		z := gzip.NewWriter(&b)
		w, finish = z, z.Close
	case strings.HasSuffix(end, ".zst"):
		z, err := zstd.NewWriter(&b)
		if err != nil {
			t.Fatal(err)
		}
		w, finish = z, z.Close
	}
	var err error
	switch strings.Split(end, ".")[1] {
	case "jsonl":
		for _, r := range rows {
			line, _ := json.Marshal(map[string]any{"file": r.File, "n": r.N, "text": r.Text})
			_, _ = w.Write(append(line, '\n'))
		}
	case "csv":
		_, _ = io.WriteString(w, "file,n,text\n")
		for _, r := range rows {
			fmt.Fprintf(w, "%d,%d,\"%s\"\r\n", r.File, r.N, strings.ReplaceAll(r.Text, `"`, `""`))
		}
	case "parquet":
		err = parquet.Write(w, rows, parquet.MaxRowsPerRowGroup(100))
	case "avro":
		var f *ocf.Writer
		f, err = ocf.NewWriter(w, avro.MustSchemaFor[row](), ocf.WithBlockBytes(1000))
		for i := range rows {
			err = errors.Join(err, f.Encode(&rows[i]))
		}
		err = errors.Join(err, f.Close())
	}
	if err = errors.Join(err, finish()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// read is a value as the row that it was.
func read(t testing.TB, v any) (out row) {
	t.Helper()
	b, ok := v.([]byte)
	if !ok {
		s, ok := v.(*record.Struct)
		if !ok {
			t.Fatalf("a %T: %v", v, v)
		}
		m := map[string]any{}
		for i, f := range s.Schema.Fields {
			m[f.Name] = s.Values[i]
			if text, ok := s.Values[i].(string); ok && f.Name != "text" { // of CSV
				m[f.Name] = json.Number(text)
			}
		}
		b, _ = json.Marshal(m)
	}
	if err := json.Unmarshal(b, &out); err != nil {
		t.Fatalf("%s: %v", b, err)
	}
	return out
}

var ends = []string{".jsonl", ".jsonl.gz", ".csv", ".csv.zst", ".parquet", ".avro"}

// inBucket makes a bucket on the tests' S3 server, and returns the config for it and how to put an object there.
func inBucket(t testing.TB) ([]string, func(name string, b []byte)) {
	server := testkit.S3Server(t)
	name := server.Bucket(t)
	config := []string{Path, "s3://" + name + "/in", bucket.URL, "http://" + server.Addr, bucket.AccessKey, server.AccessKey, bucket.SecretKey, server.SecretKey, bucket.Region, server.Region}
	given := map[string]string{Topic: "t"}
	for i := 0; i < len(config); i += 2 {
		given[config[i]] = config[i+1]
	}
	v, problems := spec.Parse(given)
	if len(problems) > 0 {
		t.Fatal(configdef.AsError(problems))
	}
	b, err := bucket.Open(v, config[1])
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return config, func(object string, body []byte) {
		if _, err := b.Client.PutObject(context.Background(), name, "in/"+object, bytes.NewReader(body), int64(len(body)), minio.PutObjectOptions{DisableContentSha256: true}); err != nil {
			t.Fatal(err)
		}
	}
}

// I3, I4: the task ends anywhere, and another goes on from what was committed: each record of each file once, in the file's order.
func TestResumeAnywhere(t *testing.T) {
	t.Parallel()
	for _, place := range []string{"disk", "s3"} {
		t.Run(place, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			config := []string{Path, dir}
			put := func(name string, b []byte) {
				if err := os.WriteFile(filepath.Join(dir, name), b, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if place == "s3" {
				config, put = inBucket(t)
			}
			const each = 400
			for i, end := range ends {
				put(fmt.Sprint(i, end), written(t, end, rowsOf(i, each)))
			}
			k, rng := &topic{}, rand.New(rand.NewPCG(1, 2))
			for len(k.values) < each*len(ends) {
				s := opened(t, k, append([]string{BatchSize, "30", AtOnce, "3"}, config...)...)
				var batches []*connectors.Batch
				for range 1 + rng.IntN(12) {
					wait := time.Second
					if len(batches) == 0 { // a batch must come
						wait = time.Minute
					}
					ctx, cancel := context.WithTimeout(t.Context(), wait)
					b, err := s.Poll(ctx)
					cancel()
					if errors.Is(err, context.DeadlineExceeded) && len(batches) > 0 {
						break // all that is left was read and not committed
					}
					if err != nil {
						t.Fatalf("%v, with %d records", err, len(k.values))
					}
					if batches = append(batches, b); rng.IntN(3) == 0 {
						k.commit(t, s, batches)
						batches = nil
					}
					if len(k.values) == each*len(ends) {
						break
					}
				}
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
			}
			next := make([]int64, len(ends))
			for _, v := range k.values {
				r := read(t, v)
				if want := rowsOf(int(r.File), int(next[r.File])+1)[next[r.File]]; r != want {
					t.Fatalf("file %s: got %+v, want %+v", ends[r.File], r, want)
				}
				next[r.File]++
			}
			// What is done with is not read again.
			s := opened(t, k, config...)
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			if b, err := s.Poll(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("all is read, and there comes %v %v", b, err)
			}
		})
	}
}

func appendTo(t testing.TB, path, text string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err == nil {
		_, err = f.WriteString(text)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

func texts(values []any) (out []string) {
	for _, v := range values {
		switch v := v.(type) {
		case []byte:
			out = append(out, string(v))
		case *record.Struct:
			b, _ := json.Marshal(v)
			out = append(out, string(b))
		case *record.Unreadable:
			out = append(out, "bad "+string(v.Text))
		}
	}
	return out
}

// A file that grows is read line by line, a half line only when nobody has gone on with it for long; one that is replaced is read anew.
func TestGrowsAndIsReplaced(t *testing.T) {
	t.Parallel()
	dir, k := t.TempDir(), &topic{}
	at := filepath.Join(dir, "a.jsonl")
	s := opened(t, k, Path, dir, MinimumAge, "1500")
	count := func(n int) func() bool { return func() bool { return len(k.values) >= n } }
	appendTo(t, at, "{\"n\":1}\n{\"n\":")
	until(t, s, k, count(1))
	appendTo(t, at, "2}\n\n{\"n\":3}")
	until(t, s, k, count(3)) // 3 is whole in the end
	appendTo(t, at, "\n{\"n\":4}\n")
	until(t, s, k, count(4))
	if err := os.WriteFile(at+".new", []byte("{\"m\":1}\n{\"m\":2}\n{\"m\":3}\n{\"m\":4}\n{\"m\":5}\n{\"m\":6}\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(at+".new", at); err != nil {
		t.Fatal(err)
	}
	until(t, s, k, count(10))
	if got, want := strings.Join(texts(k.values), " "), `{"n":1} {"n":2} {"n":3} {"n":4} {"m":1} {"m":2} {"m":3} {"m":4} {"m":5} {"m":6}`; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// A file that is written through a buffer ends in the middle of a line when it is found. If it has grown until its reader gets there, that is no record, and no header.
func TestGrowsWhileRead(t *testing.T) {
	t.Parallel()
	dir, k := t.TempDir(), &topic{}
	appendTo(t, filepath.Join(dir, "a.jsonl"), "1\n2\n{\"half")
	appendTo(t, filepath.Join(dir, "b.csv"), "a,")
	s := opened(t, k, Path, dir, AtOnce, "1", BatchSize, "1")
	until(t, s, k, func() bool { return len(k.values) == 1 }) // both are found, and the reader waits until 2 is taken
	appendTo(t, filepath.Join(dir, "a.jsonl"), "\":3}\n")
	appendTo(t, filepath.Join(dir, "b.csv"), "b\n4,5\n")
	until(t, s, k, func() bool { return len(k.values) == 4 })
	got := texts(k.values)
	slices.Sort(got)
	if want := []string{"1", "2", `{"a":"4","b":"5"}`, `{"half":3}`}; !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// I5: what can't be read is a record for errors.tolerance, and the rest is read.
func TestUnreadable(t *testing.T) {
	t.Parallel()
	dir, k := t.TempDir(), &topic{}
	packed := written(t, ".jsonl.gz", rowsOf(0, 3000))
	for name, b := range map[string][]byte{
		"a.jsonl": []byte("{\"n\":1}\nnone\n" + strings.Repeat("x", 2000) + "\n{\"n\":2}\n"), "b.csv": []byte("a,b\n1,\"\"\n,2,3\n\"x\"y,1\n3,4\n"), "c.parquet": []byte("PAR1 is how it begins"), "d.jsonl.gz": packed[:len(packed)/2],
	} {
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	s := opened(t, k, Path, dir, AtOnce, "1", MaxRecord, "1024")
	until(t, s, k, func() bool {
		got := texts(k.values)
		return len(got) > 0 && got[len(got)-1] == "bad d.jsonl.gz"
	})
	var got []string
	for _, l := range texts(k.values) {
		if !strings.Contains(l, `"file":0`) {
			got = append(got, l[:min(len(l), 30)])
		}
	}
	want := []string{`{"n":1}`, "bad none", "bad " + strings.Repeat("x", 26), `{"n":2}`, `{"a":"1","b":""}`, "bad ,2,3", `bad "x"y,1`, `{"a":"3","b":"4"}`, "bad c.parquet", "bad d.jsonl.gz"}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// I2: a file goes when its end is durable, not before, and its position with it; also if the task ended in between.
func TestCleanup(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{cleanDelete, cleanMove} {
		t.Run(policy, func(t *testing.T) {
			t.Parallel()
			dir, done, k := t.TempDir(), t.TempDir(), &topic{}
			at := filepath.Join(dir, "sub", "a.jsonl")
			if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
				t.Fatal(err)
			}
			appendTo(t, at, "1\n2\n")
			config := []string{Path, dir, Cleanup, policy, Finished, done}
			s := opened(t, k, config...)
			b, err := s.Poll(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(50 * time.Millisecond) // some looks at the directory
			if _, err := os.Stat(at); err != nil {
				t.Fatalf("gone before it was durable: %v", err)
			}
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			k.commit(t, s, []*connectors.Batch{b}) // durable, but the task does not learn it
			s = opened(t, k, config...)
			until(t, s, k, func() bool { return len(k.offsets) == 0 })
			if _, err := os.Stat(at); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("it is still there: %v", err)
			}
			if _, err := os.Stat(filepath.Join(done, "sub", "a.jsonl")); (err == nil) != (policy == cleanMove) {
				t.Errorf("moved: %v", err)
			}
			appendTo(t, at, "1\n2\n3\n") // another one of that name
			until(t, s, k, func() bool { return len(k.values) == 5 && len(k.offsets) == 0 })
		})
	}
}

// Each type of Avro's is what it means, also within others, and where a type's name stands for it.
func TestAvroTypes(t *testing.T) {
	t.Parallel()
	const price = `{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`
	schema, err := avro.Parse(`{"type":"record","name":"row","fields":[
		{"name":"ms","type":{"type":"int","logicalType":"time-millis"}},
		{"name":"us","type":["null",{"type":"long","logicalType":"time-micros"}]},
		{"name":"id","type":{"type":"fixed","name":"id","size":16,"logicalType":"uuid"}},
		{"name":"other","type":"id"},
		{"name":"span","type":{"type":"fixed","name":"span","size":12,"logicalType":"duration"}},
		{"name":"price","type":` + price + `},
		{"name":"beside","type":["null","bytes"],"logicalType":"decimal","precision":9,"scale":2},
		{"name":"big","type":{"type":"bytes","logicalType":"big-decimal"}},
		{"name":"from","type":{"type":"enum","name":"currency","symbols":["EUR","USD"]}},
		{"name":"to","type":["null","currency"]},
		{"name":"prices","type":{"type":"array","items":` + price + `}},
		{"name":"by","type":{"type":"map","values":["null",` + price + `]}},
		{"name":"line","type":{"type":"record","name":"line","fields":[
			{"name":"day","type":{"type":"int","logicalType":"date"}},{"name":"at","type":{"type":"int","logicalType":"time-millis"}},{"name":"id","type":"id"},{"name":"next","type":["null","line"]}]}},
		{"name":"any","type":["null",` + price + `,"string"]}]}`)
	if err != nil {
		t.Fatal(err)
	}
	id, day, clock := [16]byte{0: 1, 15: 255}, time.Date(2024, 2, 29, 0, 0, 0, 0, time.UTC), 10*time.Hour+11*time.Minute+12*time.Second
	line := func(next any) map[string]any { return map[string]any{"day": day, "at": clock, "id": id, "next": next} }
	var b bytes.Buffer
	w, err := ocf.NewWriter(&b, schema)
	if err != nil {
		t.Fatal(err)
	}
	err = w.Encode(map[string]any{
		"ms": clock + 120*time.Millisecond, "us": clock, "id": id, "other": id, "span": avro.Duration{Months: 1, Days: 2, Milliseconds: 3004}, "price": big.NewRat(-25, 2), "beside": big.NewRat(25, 2), "big": big.NewRat(25, 2),
		"from": "EUR", "to": "USD", "prices": []any{big.NewRat(25, 2), big.NewRat(3, 1)}, "by": map[string]any{"a": big.NewRat(1, 4), "b": nil}, "line": line(line(nil)), "any": big.NewRat(25, 2),
	})
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	dir, k := t.TempDir(), &topic{}
	if err := os.WriteFile(filepath.Join(dir, "a.avro"), b.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	s := opened(t, k, Path, dir)
	until(t, s, k, func() bool { return len(k.values) == 1 })
	row, ok := k.values[0].(*record.Struct)
	if !ok {
		t.Fatalf("%+v", k.values[0])
	}
	var got []string
	for i, f := range row.Schema.Fields {
		got = append(got, fmt.Sprint(f.Name, " ", f.Schema.Name, " ", row.Values[i]))
	}
	const text = "01000000-0000-0000-0000-0000000000ff"
	want := []string{
		"ms " + nameTime + " 10:11:12.12", "us " + nameTime + " 10:11:12", "id " + nameUUID + " " + text, "other " + nameUUID + " " + text, "span " + nameInterval + " P1M2DT3.004S", "price  -12.50", "beside  12.50", "big  12.5",
		"from  EUR", "to  USD", "prices " + nameJSON + ` ["12.50","3.00"]`, "by " + nameJSON + ` {"a":"0.25","b":null}`,
		"line " + nameJSON + ` {"at":"10:11:12","day":"2024-02-29","id":"` + text + `","next":{"at":"10:11:12","day":"2024-02-29T00:00:00Z","id":"` + text + `","next":null}}`,
		"any " + nameJSON + ` "12.5"`,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// What is below a hidden directory is passed over in a bucket as it is on disk, and an earlier finished file stays when another one has its name.
func TestBucket(t *testing.T) {
	t.Parallel()
	config, put := inBucket(t)
	for _, name := range []string{"_temporary/0/a.jsonl", ".spark/a.jsonl", "_delta_log/0.json", "a.tmp/a.jsonl"} { // all before the one that counts
		put(name, []byte("0\n"))
	}
	put("sub/a.jsonl", []byte("1\n"))
	k := &topic{}
	s := opened(t, k, append([]string{AtOnce, "1", Cleanup, cleanMove, Finished, "done"}, config...)...)
	moved := func(n int) func() bool { return func() bool { return len(k.values) >= n && len(k.offsets) == 0 } }
	until(t, s, k, moved(1))
	put("sub/a.jsonl", []byte("2\n"))
	until(t, s, k, moved(2))
	if got := texts(k.values); !slices.Equal(got, []string{"1", "2"}) {
		t.Errorf("records %q", got)
	}
	o, _ := s.place.(objects)
	var got []string
	for i := range o.Client.ListObjects(t.Context(), o.Name, minio.ListObjectsOptions{Prefix: "done/", Recursive: true}) {
		c, err := objects{&bucket.Bucket{Core: o.Core, Name: o.Name}}.open(t.Context(), found{name: i.Key, tag: strings.Trim(i.ETag, `"`)})
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(c)
		if err = errors.Join(i.Err, err, c.Close()); err != nil {
			t.Fatal(err)
		}
		got = append(got, i.Key[:min(len(i.Key), len("done/sub/a.jsonl"))]+" "+string(b))
	}
	if want := []string{"done/sub/a.jsonl 1\n", "done/sub/a.jsonl 2\n"}; !slices.Equal(got, want) {
		t.Errorf("finished: %q, want %q", got, want)
	}
}

// Numbers without a sign have all of their range.
func TestUnsigned(t *testing.T) {
	t.Parallel()
	type row struct {
		A uint8
		B uint32
		C uint64
		D int64
	}
	var b bytes.Buffer
	if err := parquet.Write(&b, []row{{200, math.MaxUint32, math.MaxUint64, math.MinInt64}, {1, 2, 3, 4}}); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a.parquet"), b.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	for mode, want := range map[string][]any{
		"string":  {int64(200), int64(math.MaxUint32), "18446744073709551615", int64(math.MinInt64), int64(1), int64(2), "3", int64(4)},
		"precise": {int64(200), int64(math.MaxUint32), []byte{0, 255, 255, 255, 255, 255, 255, 255, 255}, int64(math.MinInt64), int64(1), int64(2), []byte{3}, int64(4)},
	} {
		k := &topic{}
		s := opened(t, k, Path, dir, DecimalMode, mode)
		until(t, s, k, func() bool { return len(k.values) == 2 })
		var got []any
		for _, v := range k.values {
			got = append(got, v.(*record.Struct).Values...)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s=%s: %s", DecimalMode, mode, diff)
		}
	}
}

// A time of day is text, whatever its unit.
func TestTimesOfDay(t *testing.T) {
	t.Parallel()
	type row struct {
		A int32 `parquet:",time(millisecond)"`
		B int64 `parquet:",time(microsecond)"`
		C int64 `parquet:",time(nanosecond)"`
	}
	var b bytes.Buffer
	at := 10*time.Hour + 11*time.Minute + 12*time.Second
	if err := parquet.Write(&b, []row{{int32(at.Milliseconds()) + 120, at.Microseconds(), at.Nanoseconds() + 1}}); err != nil {
		t.Fatal(err)
	}
	dir, k := t.TempDir(), &topic{}
	if err := os.WriteFile(filepath.Join(dir, "a.parquet"), b.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	s := opened(t, k, Path, dir)
	until(t, s, k, func() bool { return len(k.values) == 1 })
	got := k.values[0].(*record.Struct)
	if want := []any{"10:11:12.12", "10:11:12", "10:11:12.000000001"}; !slices.Equal(got.Values, want) || got.Schema.Fields[0].Schema.Name != nameTime {
		t.Errorf("%v, want %v", got.Values, want)
	}
}

func TestLeaks(t *testing.T) {
	testkit.LeakCheck(t)
	dir, k := t.TempDir(), &topic{}
	for i := range 20 {
		appendTo(t, filepath.Join(dir, fmt.Sprint(i, ".jsonl")), "1\n2\n")
	}
	s := opened(t, k, Path, dir)
	if _, err := s.Poll(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil { // readers wait with their batches
		t.Fatal(err)
	}
}
