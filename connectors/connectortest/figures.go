package connectortest

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// figuresFor is the variable that has batteries measure in the place of their cases, and says for how long: `make figures`.
const figuresFor = "MILLRACE_FIGURES"

// Small adds settings, as names and values in turn, that make many batches of a battery's few records. Figures are measured without them.
func Small(config map[string]string, settings ...string) map[string]string {
	if os.Getenv(figuresFor) != "" {
		return config
	}
	out := map[string]string{}
	maps.Copy(out, config)
	for pair := range slices.Chunk(settings, 2) {
		out[pair[0]] = pair[1]
	}
	return out
}

// measures reports whether figures are asked for.
func measures(t *testing.T) (time.Duration, bool) {
	t.Helper()
	text := os.Getenv(figuresFor)
	if text == "" {
		return 0, false
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		t.Fatalf("%s: %v", figuresFor, err)
	}
	return d, true
}

const fillerBytes = 450

// figure prints a row of the table.
func figure(t *testing.T, class string, n int, took time.Duration) {
	t.Helper()
	_, variant, _ := strings.Cut(t.Name(), "/")
	fmt.Printf("| `%s` | %s | %.0f |\n", class, variant, float64(n)/took.Seconds())
}

// filler makes the battery's records about as big as rows are: a text is added to each.
type filler struct {
	text   []byte
	tables map[*record.Table]*record.Table // a table has one description, which sinks know again
}

func (f *filler) fill(value any) any {
	switch v := value.(type) {
	case *record.ChangeEvent:
		table := f.tables[v.Table]
		if table == nil {
			t := *v.Table
			t.Columns = append(slices.Clip(t.Columns), record.Column{Name: "filler", Type: "text", Family: record.FamilyText, Nullable: true})
			table = &t
			f.tables[v.Table] = table
		}
		c := *v
		c.Table, c.After = table, append(slices.Clip(c.After), record.Text(f.text))
		return &c
	case []byte:
		return slices.Concat(bytes.TrimSuffix(v, []byte("}")), []byte(`,"filler":"`), f.text, []byte(`"}`))
	default:
		return value
	}
}

// measure puts and flushes new rows as a worker does that has many, for about that long, and sees that all have come.
func (s Sink) measure(t *testing.T, long time.Duration) {
	target := s.Target(t, func(addr string) string { return addr })
	k := s.opened(t, target, 1)
	f := filler{bytes.Repeat([]byte("x"), fillerBytes), map[*record.Table]*record.Table{}}
	n := 0
	write := func(count int) time.Duration {
		records := make([]record.Record, count)
		for i := range records {
			p, offset := int32((n+i)%partitions), int64((n+i)/partitions)
			records[i] = record.Record{Topic: topic, Partition: p, Offset: offset, Value: f.fill(s.Record(int64(n+i), offset))}
		}
		n += count
		began := time.Now()
		if err := k.write(t.Context(), records); err != nil {
			t.Fatal(err)
		}
		return time.Since(began)
	}
	write(10)                         // tables are made
	const sample, batch = 200, 10_000 // the latter is the worker's
	most := int(sample * long / write(sample))
	before, took := n, time.Duration(0)
	for took < long {
		took += write(min(batch, max(most, sample)))
	}
	testkit.Eventually(t, 10*time.Second, "all is there", func() error { // what gathers finishes in time
		if err := k.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if s.Live {
			return nil
		}
		if have := len(target.Contents(t)); have != n {
			return fmt.Errorf("the target holds %d records of %d", have, n)
		}
		return nil
	})
	figure(t, s.Class, n-before, took)
}

// measure has items written for that long, and a task catch up with them; of a Live source it counts what comes while several send.
func (s Source) measure(t *testing.T, long time.Duration) {
	const batch, most, senders = 1000, 200_000, 32
	w, f, _ := s.empty(t, 1<<40)
	f.at = func(string) {}
	text := strings.Repeat("x", fillerBytes)
	if !s.Pushed { // it goes on from an offset, and reads no snapshot
		w.write(t, 1, "")
		r := follow(t, f, w)
		r.all()
		r.end()
	}
	written := 0
	for began := time.Now(); !s.Live && written < most && time.Since(began) < long; written += batch {
		w.write(t, batch, text)
	}
	task, err := f.open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer task.Close()
	ctx, cancel := testkit.Context(t, time.Minute)
	defer cancel()
	if s.Live {
		ctx, cancel = context.WithTimeout(t.Context(), long)
		defer cancel()
		var sending sync.WaitGroup
		defer sending.Wait()
		for range senders {
			sending.Go(func() {
				for ctx.Err() == nil {
					_ = w.Write(ctx, w.next(1), text) // it fails at the end only
				}
			})
		}
	}
	n, began := 0, time.Now()
	for s.Live || n < written {
		b, err := task.Poll(ctx)
		if s.Live && ctx.Err() != nil {
			break
		}
		if err != nil {
			t.Fatalf("after %d records of %d: %v", n, written, err)
		}
		n += len(b.Records)
		if b.Release != nil {
			b.Release()
		}
		if b.Offset.Partition != nil {
			if err := task.Committed(ctx, b.Offset); err != nil {
				t.Fatal(err)
			}
		}
	}
	figure(t, s.Class, n, time.Since(began))
}
