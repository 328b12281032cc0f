package pipe

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/worker/runner"
)

// testRow is a change of a stream. N counts the changes of all tables.
type testRow struct {
	ID     int `json:"id,string"`
	N      int `json:"n,string"`
	Parent int `json:"parent,string"`
}

func streamMessage(table string, rows ...testRow) kafka.Message {
	data, _ := json.Marshal(rows)
	value := fmt.Sprintf(`{"data":%s,"database":"db","es":1,"id":1,"isDdl":false,`+
		`"mysqlType":{"id":"int","n":"int","parent":"int"},"old":null,"pkNames":["id"],"sql":"",`+
		`"sqlType":{"id":4,"n":4,"parent":4},"table":%q,"ts":1,"type":"INSERT"}`, data, table)
	label := tableevent.Label{Topic: "s.db." + table, Table: "db." + table}
	return kafka.Message{Topic: "in", Value: []byte(value), Headers: []kafka.Header{label.Header()}}
}

func rowsIn(m *kafka.Fetched) []testRow {
	var value struct{ Data []testRow }
	_ = json.Unmarshal(m.Value, &value) // a commit mark has no rows
	return value.Data
}

// slowStream is a transform task on a stream, whose function hangs on the table "slow" until it is released.
type slowStream struct {
	t        *testing.T
	deps     runner.Deps
	admin    *kafka.Admin
	options  Options
	released chan struct{}
	written  map[string][]testRow
	count    int

	mu sync.Mutex // guards: calls, fails
	// calls has the rows of all successful calls. fails may be nil.
	calls []testRow
	fails func(testRow) *Outcome
}

func newSlowStream(t *testing.T) *slowStream {
	t.Helper()
	s := &slowStream{t: t, released: make(chan struct{}), written: map[string][]testRow{}}
	s.deps, s.admin = bench(t)
	s.deps.Signals = &runner.Signals{}
	s.deps.Settings.ParkSecret, s.deps.Settings.MaxBytes = "secret", 64<<10 // so most of a queue is only in Kafka
	s.deps.Settings.Retry.MaxDelay = 10 * time.Millisecond
	s.options = Options{Output: "out", Program: true, OnSlow: SlowQueue, Plan: waiter{256, s.handle}.plan()}
	return s
}

func (s *slowStream) handle(ctx context.Context, m *kafka.Fetched) (Outcome, error) {
	if strings.HasSuffix(m.Topic, "slow") {
		select {
		case <-s.released:
		case <-ctx.Done():
		}
	}
	if err := backoff.Sleep(ctx, rand.N(2*time.Millisecond)); err != nil {
		return Outcome{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, row := range rowsIn(m) {
		if s.fails == nil {
			break
		}
		if o := s.fails(row); o != nil {
			return *o, nil
		}
	}
	s.calls = append(s.calls, rowsIn(m)...)
	return Outcome{Action: Keep}, nil
}

// write commits messages of one to three rows.
func (s *slowStream) write(table string, messages int) {
	s.t.Helper()
	var msgs []kafka.Message
	for i := range messages {
		rows := make([]testRow, 1+i%3)
		for k := range rows {
			s.count++
			rows[k] = testRow{ID: s.count % 50, N: s.count, Parent: s.count % 10}
		}
		msgs = append(msgs, streamMessage(table, rows...), tableevent.Commit("in"))
		s.written[table] = append(s.written[table], rows...)
	}
	p, err := kafka.NewProducer(s.t.Context(), s.deps.Kafka, "writer", kafka.ProducerOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	defer p.End(s.t.Context())
	if err := cmp.Or(p.Send(s.t.Context(), msgs), p.Commit(s.t.Context())); err != nil {
		s.t.Fatal(err)
	}
}

// start runs the task until kill is called.
func (s *slowStream) start() (kill func()) {
	s.deps.Gate = &runner.Gate{}
	ctx, cancel := context.WithCancel(s.t.Context())
	var task sync.WaitGroup
	task.Go(func() {
		if err := Run(ctx, s.deps, s.options); ctx.Err() == nil {
			s.t.Errorf("the task has ended: %v", err)
		}
	})
	kill = func() { cancel(); task.Wait() }
	s.t.Cleanup(kill)
	return kill
}

func (s *slowStream) await(what string, holds func() bool) {
	s.t.Helper()
	testkit.Eventually(s.t, time.Minute, what, func() error {
		if holds() || s.t.Failed() {
			return nil
		}
		return fmt.Errorf("the task reports %v", s.deps.Progress.Message())
	})
}

// awaitOutput returns the written rows of a table, once there are at least n.
func (s *slowStream) awaitOutput(table string, n int) (rows []testRow) {
	s.t.Helper()
	s.await("the rows of "+table, func() bool {
		rows = nil
		err := kafka.ReadToEnd(s.t.Context(), s.deps.Kafka, s.admin, "out", nil, func(m kafka.Fetched) error {
			if tableOf(&m) == "db."+table {
				rows = append(rows, rowsIn(&m)...)
			}
			return nil
		})
		return err == nil && len(rows) >= n
	})
	return rows
}

func (s *slowStream) checkOutput(table string) {
	s.t.Helper()
	if got := s.awaitOutput(table, len(s.written[table])); !slices.Equal(got, s.written[table]) {
		s.t.Errorf("table %s has %d rows of %d, or another order", table, len(got), len(s.written[table]))
	}
}

func checkOrderBy(t *testing.T, rows []testRow, key func(testRow) int) {
	t.Helper()
	last := map[int]int{}
	for _, row := range rows {
		if row.N <= last[key(row)] {
			t.Fatalf("change %d follows change %d of its key", row.N, last[key(row)])
		}
		last[key(row)] = row.N
	}
}

// A hanging table queues, others continue, and each change is called once and written once (I3, I4).
func TestSlowTableQueuesAndReturns(t *testing.T) {
	t.Parallel()
	s := newSlowStream(t)
	s.options.OrderBy = []string{"parent"}
	s.write("slow", 1000)
	s.write("other", 1)
	kill := s.start()
	s.checkOutput("other")
	progress := s.deps.Progress.Message()
	queued := progress.WaitingTables[0]
	if queued.Table != "db.slow" || !queued.Slow || int(queued.Changes) != len(s.written["slow"]) {
		t.Errorf("the task reports %v", progress)
	}
	s.mu.Lock()
	s.calls = nil
	s.mu.Unlock()

	close(s.released)
	s.awaitOutput("slow", 300)
	s.deps.Gate.Set(true)
	s.await("the end of the open calls", s.deps.Gate.Resting)
	kill()
	s.start()
	s.write("slow", 10)
	s.checkOutput("slow")
	s.await("the return to the fast path", func() bool { return len(s.deps.Progress.Message().WaitingTables) == 0 })
	s.mu.Lock()
	defer s.mu.Unlock()
	checkOrderBy(t, s.calls, func(row testRow) int { return row.Parent })
}

func TestSlowQueueSurvivesKillsAndRetries(t *testing.T) {
	t.Parallel()
	s := newSlowStream(t)
	s.fails = func(testRow) *Outcome {
		if rand.IntN(100) > 0 {
			return nil
		}
		return &Outcome{Action: Fail, Reason: "busy", Retriable: true}
	}
	s.write("slow", 1000)
	s.write("also_slow", 300)
	s.write("other", 10)
	kill := s.start()
	s.checkOutput("other")
	close(s.released)
	for _, rows := range []int{1, 500, 1200} {
		s.write("slow", 100)
		s.awaitOutput("slow", rows)
		kill()
		kill = s.start()
	}
	s.checkOutput("slow")
	s.checkOutput("also_slow")
}

// A change that has used up its retries stops its table, but the finished calls behind it still count.
func TestFailureRepeatsNoFinishedCall(t *testing.T) {
	t.Parallel()
	s := newSlowStream(t)
	s.deps.Settings.MaxBytes = 1 << 20
	s.fails = func(row testRow) *Outcome {
		if row.N > 1 || len(s.deps.Progress.Message().Findings) > 0 {
			return nil
		}
		return &Outcome{Action: Fail, Reason: "busy", Retriable: true}
	}
	s.write("slow", 20)
	s.write("other", 1)
	s.start()
	s.checkOutput("other")
	close(s.released)
	s.checkOutput("slow")
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.calls) != s.count {
		t.Errorf("%d changes have had %d successful calls", s.count, len(s.calls))
	}
}

// With on_error: suspend-row, a bad row of a queued table holds only its key, also inside a message of several rows.
func TestSlowQueueParksBadRow(t *testing.T) {
	t.Parallel()
	const bad = 5
	s := newSlowStream(t)
	s.options.Destination, s.deps.Settings.ParkSteps = true, []string{"*"}
	s.fails = func(row testRow) *Outcome {
		if row.N == bad {
			return &Outcome{Action: Fail, Reason: "bad"}
		}
		if row.ID == bad {
			t.Errorf("change %d has overtaken the failed one", row.N)
		}
		return nil
	}
	s.write("slow", 300)
	s.write("other", 1)
	kill := s.start()
	s.checkOutput("other")
	close(s.released)
	good := slices.DeleteFunc(slices.Clone(s.written["slow"]), func(row testRow) bool { return row.ID == bad })
	if got := s.awaitOutput("slow", len(good)); !slices.Equal(got, good) {
		t.Errorf("%d rows have passed, want %d in order", len(got), len(good))
	}
	kill()
	s.fails = nil
	s.start()
	checkOrderBy(t, s.awaitOutput("slow", len(s.written["slow"])), func(row testRow) int { return row.ID })
}

func TestHoldBudget(t *testing.T) {
	t.Parallel()
	for isLarge, wantQueue := range map[bool]bool{true: true, false: false} {
		const wait = 100 * time.Millisecond
		var budget holdBudget
		now, held := time.Unix(0, 0), time.Duration(0)
		for ; held < time.Minute && budget.limit(now, isLarge) >= wait; held += wait {
			now = now.Add(wait)
			budget.spend(now, wait, isLarge)
		}
		if queues := held <= 2*time.Second; queues != wantQueue {
			t.Errorf("large batches: %t; the step has held the task for %v", isLarge, held)
		}
	}
}
