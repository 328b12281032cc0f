package sink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// journal is a transactional target that only appends, so it shows every repeated, lost or reordered record.
type journal struct {
	mu sync.Mutex // guards: all fields
	// commits has the entries of each transaction, as table:value.
	commits         [][]string
	open            []string
	offsets, moving map[connectors.TopicPartition]int64
	broken          map[string]bool
	largestPut      int
	// loseEvery makes every n-th commit succeed without an answer.
	loseEvery int
}

func (j *journal) with(f func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	f()
}

func (*journal) Open(context.Context, connectors.TaskContext) error { return nil }
func (*journal) Stage(context.Context) error                        { return nil }

func (j *journal) Close() error {
	j.with(j.discard)
	return nil
}

func (j *journal) discard() { j.open, j.moving = nil, map[connectors.TopicPartition]int64{} }

func (j *journal) Offsets(
	_ context.Context, of []connectors.TopicPartition,
) (out map[connectors.TopicPartition]int64, _ error) {
	j.with(func() { out = maps.Clone(j.offsets) })
	maps.DeleteFunc(out, func(tp connectors.TopicPartition, _ int64) bool { return !slices.Contains(of, tp) })
	return out, nil
}

func (j *journal) Put(_ context.Context, records []record.Record) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.largestPut = max(j.largestPut, len(records))
	for i, r := range records {
		tp := connectors.TopicPartition{Topic: r.From(), Partition: r.Partition}
		switch {
		case j.broken[r.Topic] || r.Value == "unfit":
			j.discard()
			return &connectors.BlockedError{TopicPartition: tp, Offset: r.Offset, Err: errors.New("no privilege")}
		case r.Value == "poison":
			j.discard()
			return &connectors.RecordError{Index: i, Err: errors.New("poison")}
		}
		j.open, j.moving[tp] = append(j.open, fmt.Sprint(r.Topic, ":", r.Value)), r.Offset+1
	}
	return nil
}

func (j *journal) Flush(context.Context) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.commits = append(j.commits, j.open)
	maps.Copy(j.offsets, j.moving)
	if j.discard(); j.loseEvery > 0 && len(j.commits)%j.loseEvery == 0 {
		return connectors.Restart(errors.New("the answer is lost"))
	}
	return nil
}

func (j *journal) FollowTable(
	ctx context.Context, e connectors.TableEvent, sample *record.Record,
) (*connectors.Finding, error) {
	r := *sample
	r.Value = string(e.Kind)
	if e.Limited != "" {
		r.Value = string(e.Kind) + ":limited"
	}
	if err := j.Put(ctx, []record.Record{r}); err != nil || e.Within {
		return nil, err
	}
	return nil, j.Flush(ctx)
}

// rig is a journal's task with the stream topics s1 and s2.
type rig struct {
	*journal
	t        *testing.T
	deps     runner.Deps
	admin    *kafka.Admin
	producer *kafka.Producer
	stop     func()
	// step is nil for a sink without one.
	step *pipe.Options
	task connectors.SinkTask
}

func newRig(t *testing.T) *rig {
	t.Helper()
	was := retryDelay
	retryDelay = backoff.Policy{Min: 10 * time.Millisecond, Max: 100 * time.Millisecond}
	r := &rig{t: t, stop: func() {}}
	r.journal = &journal{offsets: map[connectors.TopicPartition]int64{}, broken: map[string]bool{}}
	r.task = r.journal
	r.discard()
	r.deps, r.admin, _ = bench(t)
	r.deps.OffsetsTopic, r.deps.Config = kafka.OffsetsTopic, map[string]string{"truncate.enabled": "true"}
	s := &r.deps.Settings
	s.Topics, s.MaxRecords, s.MaxBytes = []string{"s1", "s2"}, 10, 20*messageOverhead
	for _, topic := range s.Topics {
		r.must(runner.NewTopics(r.admin, runner.Creation{}).EnsureStream(t.Context(), topic))
	}
	var err error
	r.producer, err = kafka.NewProducer(t.Context(), r.deps.Kafka, "", kafka.ProducerOptions{})
	r.must(err)
	t.Cleanup(func() {
		r.stop()
		_ = r.producer.Close()
		retryDelay = was
	})
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// start replaces the task by one with these paused tables. The task restarts after each lost answer.
func (r *rig) start(paused ...string) {
	r.stop()
	r.deps.Config[connectors.PausedTablesKey], r.deps.Progress = strings.Join(paused, ","), runner.NewProgress()
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	dec := decoder(r.t)
	running.Go(func() {
		for ctx.Err() == nil {
			if err := Run(ctx, r.deps, r.task, dec, r.step); ctx.Err() == nil && !connectors.WantsRestart(err) {
				r.t.Errorf("the task has ended: %v", err)
				return
			}
		}
	})
	r.stop = func() { cancel(); running.Wait() }
}

// send writes messages to a stream. An entry is table:value, table:EVENT[:ID[:PARENT]], :synced, or "." for a commit.
// The ID "truncated" gives the event a cause.
func (r *rig) send(stream, entries string) {
	r.t.Helper()
	var msgs []kafka.Message
	for entry := range strings.FieldsSeq(entries) {
		part := strings.Split(entry+":::", ":")
		m, kind := kafka.Message{Topic: stream, Value: []byte(part[1])}, connectors.TableEventKind(part[1])
		if r.step != nil {
			m.Value = []byte(rowStart + part[1] + rowEnd)
		}
		switch kind {
		case connectors.TableDescribed, connectors.TableReloadBegun, connectors.TableReloadEnded,
			connectors.TableDropped, connectors.StreamSynced, connectors.SavedRowsRequest:
			e := tableevent.Event{
				Kind: kind, Name: part[0], Connector: "src", Token: 7, Definition: &connectors.TableDefinition{
					ID: part[2], ForeignKeys: []connectors.ForeignKey{{Parent: part[3], Unlogged: part[3] != ""}},
				},
			}
			if part[2] == "truncated" {
				e.Cause = "was truncated"
			}
			if part[2] == "limited" {
				e.Limited = "*"
			}
			headers, err := e.Encode()
			r.must(err)
			m.Value, m.Headers = nil, headers
		}
		if m.Headers = append(m.Headers, tableevent.Label{Topic: part[0], Table: part[0]}.Header()); entry == "." {
			m = tableevent.Commit(stream)
		}
		msgs = append(msgs, m)
	}
	r.must(errors.Join(r.producer.Send(r.t.Context(), msgs), r.producer.Commit(r.t.Context())))
}

func (r *rig) await(what, want string, got func() []string) {
	r.t.Helper()
	testkit.Eventually(r.t, time.Minute, what, func() error {
		if now := got(); !slices.Equal(now, strings.Fields(want)) {
			return fmt.Errorf("got %v, want %s", now, want)
		}
		return nil
	})
}

// has waits until the committed entries of the tables, whose names are single letters, are these.
func (r *rig) has(tables, want string) {
	r.t.Helper()
	r.await("entries of "+tables, want, func() (all []string) {
		r.with(func() { all = slices.Concat(r.commits...) })
		return slices.DeleteFunc(all, func(entry string) bool { return !strings.Contains(tables, entry[:1]) })
	})
}

// shows waits for the states of all tables, as table=state.
func (r *rig) shows(want string) {
	r.t.Helper()
	r.await("states", want, func() (states []string) {
		for _, t := range r.deps.Progress.Message().GetStreams().GetTables() {
			states = append(states, t.Table+"="+t.State)
		}
		slices.Sort(states)
		return states
	})
}

// reports waits until the task's progress contains a text.
func (r *rig) reports(text string) {
	r.t.Helper()
	testkit.Eventually(r.t, time.Minute, text, func() error {
		if now := r.deps.Progress.Message().String(); !strings.Contains(now, text) {
			return errors.New(now)
		}
		return nil
	})
}

func (r *rig) setBroken(table string, broken bool) { r.with(func() { r.broken[table] = broken }) }
