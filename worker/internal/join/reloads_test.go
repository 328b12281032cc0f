package join

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// step is an operator with a Transaction in memory.
type step struct {
	open     func(runner.Deps, Transaction) (pipe.Operator, error)
	operator pipe.Operator
	state    map[string][]byte
	out      []kafka.Message
	offset   int64
	// crashIn counts down the checkpoints until a crash.
	crashIn int
}

var errCrash = errors.New("the task crashes after a commit")

func (s *step) Get(key string) []byte           { return s.state[key] }
func (s *step) Put(key string, value []byte)    { s.state[key] = value }
func (*step) StartedLate(string) bool           { return false }
func (s *step) Spill(ctx context.Context) error { return s.operator.Flush(ctx) }

func (s *step) Scan(prefix, after string, limit int) (found []keyed.Entry) {
	for _, key := range slices.Sorted(maps.Keys(s.state)) {
		if strings.HasPrefix(key, prefix) && key > after && s.state[key] != nil {
			found = append(found, keyed.Entry{Key: key, Value: s.state[key]})
		}
	}
	return found[:min(limit, len(found))]
}

func (s *step) Emit(_ context.Context, m kafka.Message) error {
	s.out = append(s.out, m)
	return nil
}

func (s *step) Checkpoint(ctx context.Context) error {
	s.crashIn--
	if err := s.operator.Flush(ctx); err != nil || s.crashIn != 0 {
		return err
	}
	return errCrash
}

// copyOf is a sink's copy of the results: one column by key.
type copyOf struct {
	rows, stale map[string]string
	had         int
	reload      string
	asks        bool
	// events has the log's changes, with the column's old and new value.
	events []string
}

func (c *copyOf) follow(t *testing.T, sink string, e *tableevent.Event) {
	if e.Kind == connectors.TableReloadBegun {
		c.stale, c.had, c.reload = maps.Clone(c.rows), len(c.rows), e.Reload
		return
	}
	if e.Reload != c.reload {
		t.Fatalf("reload %s ends, but %s has begun", e.Reload, c.reload)
	}
	removal, _ := e.RemovalFor(sink)
	c.asks = removal == connectors.RemoveFew && guard.DeletesMuch(int64(len(c.stale)), int64(c.had))
	if !c.asks && removal != connectors.RemoveNone {
		maps.DeleteFunc(c.rows, func(key, _ string) bool { return c.stale[key] != "" })
	}
}

// stream has the tables orders and parts, some steps, and the sinks a and b.
type stream struct {
	t             *testing.T
	codec         *change.Codec
	steps         []*step
	table, column string
	copies        map[string]*copyOf
	crashAt       int
	reloads       map[string]int
}

func (s *stream) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *stream) send(msgs ...kafka.Message) {
	for _, step := range s.steps {
		for _, m := range msgs {
			step.offset, step.crashIn = step.offset+1, s.crashAt
			s.process(step, &kafka.Fetched{Topic: "in", Offset: step.offset, Key: m.Key, Value: m.Value, Headers: m.Headers})
		}
		msgs, step.out = step.out, nil
	}
	for _, m := range msgs {
		for sink := range s.copies {
			s.deliver(sink, &kafka.Fetched{Key: m.Key, Value: m.Value, Headers: m.Headers})
		}
	}
}

func (s *stream) process(step *step, m *kafka.Fetched) {
	var rejected, err error
	if step.operator == nil || s.crashAt > 0 && tableevent.Is(m) {
		step.operator, err = step.open(runner.Deps{Logger: slog.New(slog.DiscardHandler), Progress: &runner.Progress{}}, step)
		s.must(err)
	}
	if rejected, err = step.operator.Process(s.t.Context(), m); errors.Is(err, errCrash) {
		s.process(step, m)
		return
	}
	s.must(errors.Join(rejected, err, step.operator.Flush(s.t.Context())))
}

func (s *stream) deliver(sink string, m *kafka.Fetched) {
	c := s.copies[sink]
	gets := func(list string) bool { return list == "" || slices.Contains(splitSinks(list), sink) }
	sinks, _ := tableevent.Value(m.Headers, connectors.ForHeader)
	switch label, _ := tableevent.StreamOf(m); {
	case label.Table != s.table || !gets(string(sinks)):
	case tableevent.Is(m):
		e, err := tableevent.Decode(m)
		if s.must(err); gets(e.For) {
			c.follow(s.t, sink, e)
		}
	default:
		decoded, err := s.codec.Decode(m)
		s.must(err)
		one := decoded.Changes[0]
		if one.Origin() == tableevent.OriginLog {
			old, now := one.Old().Row.Get(s.column), one.Row.Get(s.column)
			c.events = append(c.events, fmt.Sprintf("%s %s>%s", one.Op, old.GetValue(), now.GetValue()))
		}
		key := one.Row.KeyText(one.Key)
		delete(c.stale, key)
		delete(c.rows, key)
		if one.Op != change.Delete {
			c.rows[key] = "=" + string(one.Row.Get(s.column).GetValue())
		}
	}
}

func (s *stream) row(table string, id, value int) kafka.Message {
	t := &record.Table{
		Name: table, Key: []int{0}, Columns: []record.Column{change.Column("id", "int"), change.Column("val", "int")},
	}
	c := change.Change{Op: change.Insert, Table: t, Key: change.KeyOf(t), Row: change.Row{
		{Name: "id", Type: change.Integer, Value: []byte(strconv.Itoa(id))},
		{Name: "val", Type: change.Integer, Value: []byte(strconv.Itoa(value))},
	}}
	m, err := s.codec.Encode(nil, &c, c.Unchanged(), "")
	s.must(err)
	m.Headers = append(m.Headers, tableevent.Label{Topic: table, Table: table}.Header())
	return m
}

func (s *stream) event(kind connectors.TableEventKind, table string, t terms) {
	sample := s.row(table, 0, 0)
	e := tableevent.Event{Sample: &tableevent.Sample{Key: sample.Key, Value: sample.Value}}
	e.Kind, e.Name, e.Reload = kind, table, fmt.Sprint(table, s.reloads[table])
	t.setIn(&e.TableEvent)
	headers, err := e.Encode()
	s.must(err)
	s.send(kafka.Message{Headers: append(headers, sample.Headers...)})
}

// read begins a reload, and sends its rows, which all have one value.
func (s *stream) read(table string, t terms, rows, value int) {
	s.reloads[table]++
	s.event(connectors.TableReloadBegun, table, t)
	for id := range rows {
		m := s.row(table, id, value)
		m.Headers = append(m.Headers,
			kafka.Header{Key: tableevent.SnapshotHeader}, kafka.Header{Key: tableevent.ReloadHeader})
		s.send(m)
	}
}

func (s *stream) reload(table string, t terms, rows, value int) {
	s.read(table, t, rows, value)
	s.event(connectors.TableReloadEnded, table, t)
}

// expect takes the number of rows and the distinct values of each copy, and a ? if its sink asks.
func (s *stream) expect(a, b string) {
	s.t.Helper()
	for sink, want := range map[string]string{"a": a, "b": b} {
		c := s.copies[sink]
		got := fmt.Sprint(len(c.rows), strings.Join(slices.Compact(slices.Sorted(maps.Values(c.rows))), ""))
		if c.asks {
			got += "?"
		}
		if got != want {
			s.t.Fatalf("sink %s has %s, want %s", sink, got, want)
		}
	}
}

var orders = regexp.MustCompile("^orders$")

func joining(required bool) step {
	return step{open: func(d runner.Deps, tx Transaction) (pipe.Operator, error) {
		return New(d, tx, orders, []Part{{
			Name: "part", Table: regexp.MustCompile("^parts$"), RootOn: []string{"id"}, On: []string{"id"},
			Columns: []string{"val"}, Required: required,
		}})
	}}
}

func summing(column string) step {
	return step{open: func(d runner.Deps, tx Transaction) (pipe.Operator, error) {
		return NewAggregate(d, tx, Aggregate{Table: orders, By: []string{"val"}, Sum: []string{column}, Into: "totals"})
	}}
}

// runStream starts with 20 orders and parts. It repeats the test with a crash at each checkpoint.
func runStream(t *testing.T, table, column string, steps []step, test func(*stream)) {
	for crashAt := range 6 {
		t.Run(fmt.Sprint("crash at ", crashAt), func(t *testing.T) {
			codec, err := change.NewCodec(convert.Config{})
			s := &stream{
				t: t, codec: codec, table: table, column: column, crashAt: crashAt, reloads: map[string]int{},
				copies: map[string]*copyOf{"a": {rows: map[string]string{}}, "b": {rows: map[string]string{}}},
			}
			s.must(err)
			for _, one := range steps {
				one.state = map[string][]byte{}
				s.steps = append(s.steps, &one)
			}
			s.reload("parts", terms{}, 20, 1)
			s.reload("orders", terms{}, 20, 1)
			test(s)
		})
	}
}

var (
	limitedA, confirmedA = terms{For: "a", Limited: "a"}, terms{For: "a", Confirmed: "a"}
	onlyB, limitedAll    = terms{For: "b"}, terms{Limited: "*"}
)

func TestEmptySourceBehindJoin(t *testing.T) {
	for _, tables := range [][]string{{"orders", "parts"}, {"parts", "orders"}} {
		runStream(t, "orders", "part_val", []step{joining(false)}, func(s *stream) {
			empty := func(t terms) {
				s.reload(tables[0], t, 0, 0)
				s.reload(tables[1], t, 0, 0)
			}
			empty(onlyB)
			s.expect("20=1", "0")
			empty(limitedA)
			s.expect("20=1?", "0")
			empty(confirmedA)
			s.expect("0", "0")
		})
	}
}

func TestEmptyPartOverwritesNothing(t *testing.T) {
	for required, emptied := range map[bool]string{false: "20=", true: "0"} {
		runStream(t, "orders", "part_val", []step{joining(required)}, func(s *stream) {
			s.reload("parts", limitedAll, 0, 0)
			s.expect("20=1?", "20=1?")
			s.reload("orders", confirmedA, 20, 1)
			s.reload("orders", terms{}, 20, 1)
			s.expect(emptied, "20=1?")
			s.reload("parts", limitedAll, 20, 2)
			s.expect("20=2", "20=2")
		})
	}
}

// The reload for b changes the state, so that the part's reload for a finds nothing new.
func TestLaterReloadMakesCopyEqual(t *testing.T) {
	runStream(t, "orders", "part_val", []step{joining(true)}, func(s *stream) {
		s.reload("orders", limitedA, 19, 1)
		s.read("orders", onlyB, 19, 1)
		s.reload("parts", onlyB, 18, 2)
		s.event(connectors.TableReloadEnded, "orders", onlyB)
		s.expect("19=1", "18=2")
		s.reload("parts", limitedA, 18, 2)
		s.expect("18=2", "18=2")
	})
}

func TestLogPassesDuringLimitedReload(t *testing.T) {
	runStream(t, "orders", "part_val", []step{joining(false)}, func(s *stream) {
		s.read("orders", limitedA, 5, 1)
		s.send(s.row("parts", 0, 2))
		s.expect("20=1=2", "20=1=2")
		s.event(connectors.TableReloadEnded, "orders", confirmedA)
		s.expect("5=1=2", "20=1=2")
	})
}

func TestReloadsOfSums(t *testing.T) {
	runStream(t, "totals", "sum_val", []step{summing("val")}, func(s *stream) {
		s.reload("orders", limitedA, 19, 1)
		s.expect("1=19", "1=20")
		s.reload("orders", onlyB, 2, 1)
		s.reload("orders", limitedA, 2, 1)
		s.expect("1=19?", "1=2")
		s.reload("orders", confirmedA, 2, 1)
		s.reload("orders", limitedAll, 0, 0)
		s.expect("1=2?", "1=2?")
	})
}

func TestEmptyPartBeforeSum(t *testing.T) {
	runStream(t, "totals", "sum_part_val", []step{joining(false), summing("part_val")}, func(s *stream) {
		s.reload("parts", limitedAll, 1, 1)
		s.expect("1=20?", "1=20?")
		s.reload("orders", confirmedA, 20, 1)
		s.expect("1=1", "1=20?")
	})
}
