package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

type name string

func (n name) String() string { return string(n) }

type place int

func (p place) Compare(o place) int { return cmp.Compare(p, o) }

// table is one of a server that is played here: its rows are the numbers from 1 to rows.
type table struct {
	rows, key int
	order     string
	err       error  // of a read
	hang      bool   // a read lasts until it is broken off
	during    func() // runs while a row is read
	bound     func() // runs before the end of a chunk that is not the first is looked for
	lookups   int
}

// server is a server and a stream that follows its log, which is always at its end.
type server struct {
	mu     sync.Mutex // guards: the rest
	tables map[name]*table
	end    place
	// Owned by the stream's goroutine.
	epochs map[name]uint64
	at     place
	behind bool // the stream does not move
	read   map[name][]int
	sent   func() // runs before rows are handed on
}

func (s *server) InTxn() bool                       { return false }
func (s *server) Reached() place                    { return s.at }
func (s *server) Emitted() string                   { return "0" }
func (s *server) Epoch(t name) uint64               { return s.epochs[t] }
func (s *server) Named(n string) name               { return name(n) }
func (s *server) Captured() iter.Seq[name]          { return maps.Keys(s.tables) }
func (s *server) Flush(context.Context, bool) error { return nil }
func (s *server) Send(_ context.Context, b *cdc.Batch) error {
	if s.sent != nil {
		s.sent()
	}
	for _, r := range b.Records {
		ev := r.Value.(*record.ChangeEvent)
		s.read[name(ev.Table.Name)] = append(s.read[name(ev.Table.Name)], int(ev.After[0].Int()))
	}
	b.Release()
	return nil
}

// reader is a connection.
type reader struct{ *server }

func (r reader) Close() {}

func (r reader) Table(_ context.Context, id name, _ bool) (*Table[name], error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.tables[id]
	if t == nil {
		return nil, nil
	}
	t.lookups++
	return &Table[name]{Of: id, Key: t.key, Order: t.order}, nil
}

func number(key []string, otherwise int) int {
	if len(key) == 0 {
		return otherwise
	}
	n, _ := strconv.Atoi(key[0])
	return n
}

func (r reader) Bound(_ context.Context, id name, s Span, rows int) ([]string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.tables[id]; t != nil && t.bound != nil && len(s.Lo) > 0 {
		r.mu.Unlock()
		t.bound()
		r.mu.Lock()
	}
	if t := r.tables[id]; t != nil && number(s.Lo, 0)+rows <= t.rows {
		return []string{strconv.Itoa(number(s.Lo, 0) + rows)}, t.err
	} else if t != nil {
		return nil, t.err
	}
	return nil, ErrChanged
}

func (r reader) See(context.Context, string) (place, error)  { return 0, nil }
func (r reader) Freeze(context.Context, name) (place, error) { return r.End(context.Background()) }

func (r reader) Rows(ctx context.Context, id name, s Span, _ place, next func() (*cdc.Batch, error)) ([]string, error) {
	r.mu.Lock()
	t := r.tables[id]
	r.mu.Unlock()
	switch {
	case t == nil:
		return nil, ErrChanged
	case t.hang:
		<-ctx.Done()
		return nil, ctx.Err()
	case t.err != nil:
		return nil, t.err
	}
	shape := &record.Table{Name: string(id), Columns: []record.Column{{Name: "id"}}, Key: make([]int, t.key)}
	for i := number(s.Lo, 0) + 1; i <= number(s.Hi, t.rows); i++ {
		if t.during != nil {
			t.during()
		}
		b, err := next()
		if err != nil {
			return []string{strconv.Itoa(i - 1)}, err
		}
		b.Add("t", shape, record.OpRead, nil, record.Row{record.Int(int64(i))}, &record.Source{})
	}
	return nil, nil
}

func (r reader) Create(context.Context, name, place, *cdc.Batch) error { return nil }

func (r reader) End(context.Context) (place, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.end, nil
}

// begin runs a snapshot on a server until the test ends.
func begin(t *testing.T, s *server, at Stored, listed map[name]Listed) *Snapshot[name, place, name] {
	t.Helper()
	return beginWith(t, Options{}, s, at, listed)
}

func beginWith(t *testing.T, o Options, s *server, at Stored, listed map[name]Listed) *Snapshot[name, place, name] {
	t.Helper()
	o.Threads, o.ChunkRows, o.Logger = 2, 10, slog.New(slog.DiscardHandler)
	s.epochs, s.read = map[name]uint64{}, map[name][]int{}
	n := New(o, s, at, func(context.Context) (Conn[name, place, name], error) { return reader{s}, nil })
	if at.Active {
		n.Plan(listed)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case f := <-n.Calls:
				f()
			case <-ctx.Done():
				return
			}
			if !s.behind {
				s.mu.Lock()
				s.at = s.end
				s.mu.Unlock()
			}
			_ = n.Emit(ctx)
		}
	})
	wg.Go(func() {
		if err := n.Run(ctx); err != nil && ctx.Err() == nil && !(o.Only && errors.Is(err, cdc.ErrComplete)) {
			t.Errorf("the snapshot ends: %v", err)
		}
	})
	t.Cleanup(func() { cancel(); wg.Wait() })
	return n
}

// until waits for something that the stream's goroutine sees.
func until(t *testing.T, n *Snapshot[name, place, name], what string, f func() bool) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(time.Millisecond) {
		var ok bool
		if err := n.Do(t.Context(), func() { ok = f() }); err != nil {
			t.Fatal(err)
		}
		if ok {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("never: %s", what)
		}
	}
}

// touch deletes so many rows of a table, and returns how many keys a chunk remembers at the most.
func touch(n *Snapshot[name, place, name], id name, first, rows int) (most int) {
	shape := &record.Table{Key: []int{0}}
	for i := range rows {
		n.Touch(id, record.OpDelete, shape, record.Row{record.Int(int64(first + i))})
	}
	for _, w := range n.inFlight.windows[id] {
		most = max(most, w.changes.Len())
	}
	return most
}

// A chunk that waits while very many rows change remembers its own only, and leaves out the deleted
// ones.
func TestManyChanges(t *testing.T) {
	s := &server{tables: map[name]*table{"d.a": {rows: 5, key: 1}}, end: 5, behind: true}
	n := begin(t, s, Begin(true), map[name]Listed{"d.a": {}})
	until(t, n, "the chunk waits", func() bool { return len(n.emitter.ready) > 0 })
	if err := n.Do(t.Context(), func() {
		touch(n, "d.a", 2, 1)
		touch(n, "d.a", 1000, touchedMost)
		if most := touch(n, "d.a", 4, 1); most > 5 {
			t.Errorf("a chunk of 5 rows remembers %d", most)
		}
		s.behind = false
	}); err != nil {
		t.Fatal(err)
	}
	until(t, n, "the table is read", func() bool { return n.at.Completed })
	if err := n.Do(t.Context(), func() {
		if got := s.read["d.a"]; !slices.Equal(got, []int{1, 3, 5}) {
			t.Errorf("read: %v", got)
		}
	}); err != nil {
		t.Fatal(err)
	}
}

// A chunk while whose read too many rows change is read again, and smaller, so that the table comes to an end.
func TestManyChangesDuringRead(t *testing.T) {
	s := &server{tables: map[name]*table{}}
	n := begin(t, s, Begin(false), nil)
	changed, most := 1000, 0 // owned by the stream's goroutine
	s.mu.Lock()
	s.tables["d.a"] = &table{rows: 12, key: 1, during: func() {
		_ = n.Do(t.Context(), func() {
			most = max(most, touch(n, "d.a", changed, touchedMost/8))
			changed += touchedMost / 8
		})
	}}
	s.mu.Unlock()
	if err := n.Signal(t.Context(), "execute-snapshot", `{"data-collections":["d.a"]}`); err != nil {
		t.Fatal(err)
	}
	until(t, n, "the table is read", func() bool { return len(n.at.Requests) == 0 })
	if err := n.Do(t.Context(), func() {
		if got := s.read["d.a"]; len(got) != 12 || !slices.IsSorted(got) {
			t.Errorf("read: %v", got)
		}
		if most > touchedMost {
			t.Errorf("a chunk remembers %d changes", most)
		}
	}); err != nil {
		t.Fatal(err)
	}
}

// A signal that ends the read of a table without a key lets the stream go on, which stands still for it; and nothing remembers the table's changes.
func TestStopKeyless(t *testing.T) {
	for range 20 { // whether the stream listens just when the read ends is a matter of luck
		s := &server{tables: map[name]*table{"d.a": {rows: 5, hang: true}}}
		n := begin(t, s, Begin(false), nil)
		if err := n.Signal(t.Context(), "execute-snapshot", `{"data-collections":["d.a"]}`); err != nil {
			t.Fatal(err)
		}
		until(t, n, "the stream stands still", func() bool { return n.holder.hold })
		if err := n.Signal(t.Context(), "stop-snapshot", ""); err != nil {
			t.Fatal(err)
		}
		until(t, n, "the stream goes on", func() bool { return !n.holder.hold })
	}
}

func TestStopForgets(t *testing.T) {
	s := &server{tables: map[name]*table{"d.a": {rows: 5, key: 1, hang: true}}}
	n := begin(t, s, Begin(false), nil)
	if err := n.Signal(t.Context(), "execute-snapshot", `{"data-collections":["d.a"]}`); err != nil {
		t.Fatal(err)
	}
	until(t, n, "a chunk is registered", func() bool { return len(n.inFlight.windows) > 0 })
	if err := n.Signal(t.Context(), "stop-snapshot", ""); err != nil {
		t.Fatal(err)
	}
	until(t, n, "the chunk is forgotten", func() bool { return len(n.inFlight.windows) == 0 })
}

// A condition that the server can't read ends what was asked for and not the task: the request is stored, and would end each task after it too.
func TestBadCondition(t *testing.T) {
	for _, cause := range []error{errors.New("a syntax error"), fmt.Errorf("%w: no such column", ErrChanged)} {
		s := &server{tables: map[name]*table{"d.a": {rows: 5, key: 1, err: cause}}}
		n := begin(t, s, Begin(false), nil)
		if err := n.Signal(t.Context(), "execute-snapshot", `{"data-collections":["d.a"],"additional-condition":"nonsense"}`); err != nil {
			t.Fatal(err)
		}
		until(t, n, "the request is given up", func() bool { return len(n.at.Requests) == 0 })
	}
}

// What was not read of a table when it got another name is read under that, also where the reader finds it gone before the stream comes to the place.
func TestMoved(t *testing.T) {
	s := &server{tables: map[name]*table{"d.new": {rows: 15, key: 1}}, end: 5, behind: true}
	n := begin(t, s, Begin(true), map[name]Listed{"d.old": {}})
	until(t, n, "the reader waits at the end of the log", func() bool { return len(n.emitter.ready) > 0 })
	if err := n.Do(t.Context(), func() {
		s.epochs["d.old"]++
		s.epochs["d.new"]++
		n.Moved("d.old", "d.new")
		s.behind = false
	}); err != nil {
		t.Fatal(err)
	}
	until(t, n, "all rows have come", func() bool { return len(s.read["d.new"]) == 15 && n.at.Completed && len(n.at.Requests) == 0 })
	if err := n.Do(t.Context(), func() {
		if n.Moved("d.new", "d.newer"); len(n.at.Requests) > 0 {
			t.Error("a table that was read is read again under its new name")
		}
	}); err != nil {
		t.Fatal(err)
	}
}

// Where nothing comes behind the initial snapshot, what joined while it went on comes before the end.
func TestOnly(t *testing.T) {
	at := Begin(true)
	at.Requests["d.b"] = &Request{}
	s := &server{tables: map[name]*table{"d.a": {rows: 5, key: 1}, "d.b": {rows: 15, key: 1}}}
	n := beginWith(t, Options{Only: true}, s, at, map[name]Listed{"d.a": {}})
	until(t, n, "the end", func() bool { return n.holder.hold })
	if err := n.Do(t.Context(), func() {
		if len(s.read["d.a"]) != 5 || len(s.read["d.b"]) != 15 {
			t.Errorf("read: %v", s.read)
		}
	}); err != nil {
		t.Fatal(err)
	}
}

// A place that was stored for one key says nothing of another: the table is read from its beginning.
func TestOtherKey(t *testing.T) {
	for order, want := range map[string]int{"id int": 5, "code int": 15, "": 5} {
		at := Begin(true)
		at.Tables["d.a"] = Progress{After: []string{"10"}, Order: order}
		m := map[string]any{}
		at.Encode(m)
		at, err := Decode(m, regexp.MustCompile(`^\d+$`))
		if err != nil {
			t.Fatal(err)
		}
		s := &server{tables: map[name]*table{"d.a": {rows: 15, key: 1, order: "id int"}}}
		n := begin(t, s, at, map[name]Listed{"d.a": {}})
		until(t, n, "the table is read", func() bool { return n.at.Completed })
		if err := n.Do(t.Context(), func() {
			if got := s.read["d.a"]; len(got) != want || !slices.IsSorted(got) {
				t.Errorf("stored for %q: %v, want %d rows", order, got, want)
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
}

// What was looked up before a table changed says nothing of it any more: it is looked up again before another row is handed on.
func TestAltered(t *testing.T) {
	for _, key := range []int{0, 1} {
		s := &server{tables: map[name]*table{}, end: 5, behind: key == 0}
		n := begin(t, s, Begin(false), nil)
		altered := false // owned by the stream's goroutine, as what follows
		alter := func() { s.epochs["d.a"]++; altered = true }
		tab := &table{rows: 25, key: key, bound: func() {
			for done := false; !done && t.Context().Err() == nil; {
				_ = n.Do(t.Context(), func() {
					if done = altered || len(s.read["d.a"]) == 10; done && !altered {
						alter()
					}
				})
			}
		}}
		s.mu.Lock()
		s.tables["d.a"] = tab
		s.mu.Unlock()
		if err := n.Do(t.Context(), func() {
			s.sent = func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				if altered && tab.lookups < 2 {
					t.Errorf("a key of %d columns: rows are handed on as they were before the table changed", key)
				}
			}
		}); err != nil {
			t.Fatal(err)
		}
		if err := n.Signal(t.Context(), "execute-snapshot", `{"data-collections":["d.a"]}`); err != nil {
			t.Fatal(err)
		}
		if key == 0 {
			until(t, n, "the reader has its place", func() bool {
				if n.holder.holdAt == nil {
					return false
				}
				alter()
				s.behind = false
				return true
			})
		}
		until(t, n, "the table is read", func() bool { return altered && len(n.at.Requests) == 0 })
		if err := n.Do(t.Context(), func() {
			if got := s.read["d.a"]; len(got) != 25 || !slices.IsSorted(got) {
				t.Errorf("a key of %d columns: read %v", key, got)
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
}

// The changes of a table that gets its key after the snapshot was planned are let through before it is read, and not before the stream has come to where it has its key.
func TestKeyComesLate(t *testing.T) {
	tab := &table{rows: 15, key: 1}
	s := &server{tables: map[name]*table{"d.a": tab}, end: 5, behind: true}
	var n *Snapshot[name, place, name]
	began := make(chan struct{})
	tab.during = func() {
		<-began
		_ = n.Do(t.Context(), func() {
			if n.Dropping("d.a") || s.at < 5 {
				t.Errorf("rows are read when the stream is at %d; its changes are dropped: %v", s.at, n.Dropping("d.a"))
			}
		})
	}
	n = begin(t, s, Begin(true), map[name]Listed{"d.a": {Keyless: true}})
	close(began)
	until(t, n, "the reader waits for the stream", func() bool { return n.holder.holdAt != nil && n.Dropping("d.a") })
	if err := n.Do(t.Context(), func() { s.behind = false }); err != nil {
		t.Fatal(err)
	}
	until(t, n, "the table is read", func() bool { return n.at.Completed && len(s.read["d.a"]) == 15 })
}

// A table without a key that was asked for before a restart, and is read by the initial snapshot after it, has its changes let through from then on.
func TestRequestedKeyless(t *testing.T) {
	at := Begin(true)
	at.Requests["d.a"] = &Request{}
	s := &server{tables: map[name]*table{"d.a": {rows: 5}}, end: 5}
	n := begin(t, s, at, map[name]Listed{"d.a": {Keyless: true}})
	until(t, n, "the table is read", func() bool { return n.at.Completed && len(s.read["d.a"]) == 5 })
	if err := n.Do(t.Context(), func() {
		if n.Dropping("d.a") || !n.at.Tables["d.a"].Done {
			t.Errorf("it counts as not read: %v", n.at)
		}
	}); err != nil {
		t.Fatal(err)
	}
}

// A task that ends before it has begun a table must not take its snapshot for complete.
func TestEndBeforeATable(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	n := New[name, place, name](Options{Threads: 1}, &server{}, Begin(false), nil)
	if err := n.reader.read(ctx, []name{"d.a"}, 1); !errors.Is(err, context.Canceled) {
		t.Fatalf("%v, although the table is not read", err)
	}
}
