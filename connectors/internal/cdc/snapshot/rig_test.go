package snapshot

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// rig is a snapshot of the tables d.a and d.b, and of d.plain, which has no key. The test's
// goroutine is its stream, so a test can call a part directly.
type rig struct {
	*server
	t        *testing.T
	snap     *Snapshot[name, place, name]
	batch    *cdc.Batch
	records  []record.Record
	findings map[string][]connectors.Finding
	dials    int
}

func newRig(t *testing.T, at Stored) *rig {
	tables := map[name]*table{"d.a": {rows: 5, key: 1}, "d.b": {rows: 1, key: 1}, "d.plain": {rows: 3}}
	r := &rig{server: &server{tables: tables}, t: t, batch: cdc.NewBatch(), findings: map[string][]connectors.Finding{}}
	o := Options{Threads: 1, ChunkRows: 2, Logger: slog.New(slog.DiscardHandler)}
	o.Findings = func(check string, now ...connectors.Finding) { r.findings[check] = now }
	r.snap = New(o, r, at, func(context.Context) (Conn[name, place, name], error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.dials++
		return rigConn{reader{r.server}}, nil
	})
	return r
}

// newEventRig returns a rig with table events, whose tables are loaded and described.
func newEventRig(t *testing.T) *rig {
	r := newRig(t, Begin(false))
	o := &cdc.Options{NewTables: true}
	o.Shape.Stream = true
	r.must(r.snap.Announce(t.Context(), connectors.SourceContext{}, Announcer[name]{
		Options: o, Batch: func() *cdc.Batch { return r.batch },
		ID: func(schema, table string) name { return name(schema + "." + table) },
	}))
	r.serve(r.snap.announcements.announceOwed)
	r.expect("described", "described", "described")
	return r
}

func (r *rig) Flush(ctx context.Context, _ bool) error {
	b := r.batch
	r.batch = cdc.NewBatch()
	return r.Send(ctx, b)
}

func (r *rig) Send(_ context.Context, b *cdc.Batch) error {
	r.records = append(r.records, b.Records...)
	return nil
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// start runs f on another goroutine. The returned function acts as the stream until f has ended.
func (r *rig) start(f func(context.Context) error) (finish func()) {
	done := make(chan error, 1)
	go func() { done <- f(r.t.Context()) }()
	return func() {
		for {
			r.must(r.snap.Emit(r.t.Context()))
			select {
			case call := <-r.snap.Calls:
				call()
			case err := <-done:
				r.must(err)
				return
			}
		}
	}
}

func (r *rig) serve(f func(context.Context) error) { r.start(f)() }

// step runs the next call of another goroutine.
func (r *rig) step() {
	(<-r.snap.Calls)()
	r.must(r.snap.Emit(r.t.Context()))
}

// expect checks the records since the last call. A row is named by its last column.
func (r *rig) expect(want ...string) {
	r.t.Helper()
	r.must(r.Flush(r.t.Context(), false))
	kinds := map[any]string{
		connectors.TableDescribed: "described", connectors.TableDropped: "dropped",
		connectors.TableReloadBegun: "begun", connectors.TableReloadEnded: "ended",
	}
	var got []string
	for _, rec := range r.records {
		switch v := rec.Value.(type) {
		case *connectors.TableEvent:
			got = append(got, kinds[v.Kind])
		case *record.ChangeEvent:
			got = append(got, strconv.FormatInt(v.After[len(v.After)-1].Int(), 10))
		}
	}
	r.records = nil
	if !slices.Equal(got, want) {
		r.t.Fatalf("got the records %v, want %v", got, want)
	}
}

// openChunk registers a chunk of d.a with some rows.
func (r *rig) openChunk(rows ...int64) *chunk[name, place] {
	c := &chunk[name, place]{
		id: "d.a", batch: cdc.NewBatch(), result: make(chan bool, 1),
	}
	for _, id := range rows {
		c.batch.Add("t", descriptionOf("d.a").Shape, record.OpRead, nil, record.Row{record.Int(id)}, &record.Source{})
	}
	r.snap.inFlight.openWindow(c)
	return c
}

// rigConn adds descriptions to the tables of a reader.
type rigConn struct{ reader }

func (c rigConn) Table(ctx context.Context, id name, partial bool) (*Table[name], error) {
	t, err := c.reader.Table(ctx, id, partial)
	if t != nil {
		t.Description = *descriptionOf(id)
	}
	return t, err
}

func descriptionOf(id name) *Description {
	shape := &record.Table{Columns: []record.Column{{Name: "id"}}}
	shape.Database, shape.Name, _ = strings.Cut(string(id), ".")
	if id != "d.plain" {
		shape.Key = []int{0}
	}
	return &Description{
		Handle: string(id), Topic: string(id), Shape: shape,
		Definition: &connectors.TableDefinition{Dialect: "mysql", Columns: []connectors.ColumnDefinition{{Name: "id"}}},
	}
}
