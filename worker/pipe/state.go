package pipe

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// StateOptions give a task keyed state. Its connector must have one task, with at most one instance.
type StateOptions struct {
	// Purpose describes what the state means. The task refuses a changelog with another purpose.
	Purpose string
	// Tables match the topics of the tables that the function gets.
	Tables *regexp.Regexp
	// Operator, if set, returns an operator that runs instead of a function.
	Operator func(*Transaction) (Operator, error)
}

// purposeKey holds StateOptions.Purpose. It also shows that the changelog has not been emptied.
const purposeKey = "\x00purpose"

// latePrefix begins the keys of noteStart.
const latePrefix = "\x00late "

// stateFetchBytes bounds the fetches of restores and operators. Compressed records take many times as much in memory.
const stateFetchBytes = 256 << 10

// taskState is a task's store with its changelog.
type taskState struct {
	*keyed.Store
	topic string
	// expiring is set once a value has had an expiry, and swept is the last key that was checked for it. Both belong to
	// accept, which runs between two calls.
	expiring bool
	swept    string
}

// openState restores the state, after producer has fenced the former owner. A connector without offsets reads its input
// again, so it starts with an empty state.
func openState(ctx context.Context, d runner.Deps, o *StateOptions, admin *kafka.Admin, producer *kafka.Producer,
	hasOffsets bool,
) (*taskState, error) {
	if d.Tasks > 1 {
		return nil, fmt.Errorf("a connector with state runs as one task, but has %d: set tasks.max=1", d.Tasks)
	}
	store, err := keyed.Open(d.StateDir)
	if err != nil {
		return nil, connectors.Retriable(err)
	}
	s := &taskState{Store: store, topic: keyed.Changelog(d.Settings.Group)}
	purpose := keyed.Wrap(strconv.AppendQuote(nil, o.Purpose), 0)
	damaged := func(format string) error {
		return connectors.WithCode(fmt.Errorf(format, s.topic), connectors.CodeStateDamaged, connectors.ActionReset)
	}
	switch err = s.restore(ctx, d, admin, s.load); {
	case err != nil:
	case !hasOffsets:
		err = s.reset(ctx, producer, purpose)
	case s.Get(purposeKey) == nil:
		err = damaged("the step has offsets, but topic %s does not have its state")
	case !bytes.Equal(s.Get(purposeKey), purpose):
		err = damaged("the state in topic %s was built with another config; to keep the state, undo the change")
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *taskState) ensureChangelog(ctx context.Context, d runner.Deps, admin *kafka.Admin) error {
	ctx, cancel := context.WithTimeout(ctx, kafka.TopicChangeLimit)
	defer cancel()
	c := kafka.StateTopicConfig()
	c.Replication = d.Settings.Creation.For(s.topic).Replication
	if err := admin.EnsureTopic(ctx, s.topic, c); err != nil {
		return err
	}
	settings, _ := admin.TopicSettings(ctx, s.topic) // the login may lack this right
	if strings.Contains(settings["cleanup.policy"], "delete") {
		return fmt.Errorf("topic %s would lose the step's state: set its cleanup.policy to compact", s.topic)
	}
	return nil
}

func (s *taskState) load(store *keyed.Store, key, value []byte) {
	store.Load(keyed.Entry{Key: string(key), Value: bytes.Clone(value)})
	s.expiring = s.expiring || keyed.Expires(value)
}

func (s *taskState) restore(
	ctx context.Context, d runner.Deps, admin *kafka.Admin, load func(s *keyed.Store, key, value []byte),
) error {
	if err := s.ensureChangelog(ctx, d, admin); err != nil {
		return err
	}
	starts, err := admin.ListOffsets(ctx, s.topic, kafka.Earliest)
	if err != nil {
		return err
	}
	ends, err := admin.ListOffsets(ctx, s.topic, kafka.Latest)
	if err != nil {
		return err
	}
	end, began, records := ends[kafka.TopicPartition{Topic: s.topic}], time.Now(), 0
	defer context.AfterFunc(ctx, s.Cancel)() // or the next attempt would restore beside this one
	fetch := kafka.ConsumerOptions{MaxBytes: stateFetchBytes}
	err = kafka.ReadRange(ctx, d.Kafka, fetch, starts, ends, func(m kafka.Fetched) error {
		load(s.Store, m.Key, m.Value)
		if records++; records%1000 != 0 {
			return nil
		}
		d.Live.Started() // only a started task reports its progress
		d.Live.Moved()
		d.Progress.Report(map[string]string{"state": fmt.Sprintf("restoring: offset %d of %d", m.Offset, end)})
		return errors.Join(ctx.Err(), s.Err())
	})
	if errors.Is(err, kafka.ErrOutOfRange) { // the broker has compacted the topic's start
		err = connectors.Retriable(err)
	}
	if err != nil {
		return fmt.Errorf("cannot restore the state from topic %s: %w", s.topic, err)
	}
	d.Progress.Report(map[string]string{
		"state":       fmt.Sprintf("restored %d records in %v", records, time.Since(began).Round(time.Millisecond)),
		"state.topic": s.topic,
	})
	return s.Err()
}

// noteStart stores which topics the task does not read from their first record. The state may be nil.
func (s *taskState) noteStart(ctx context.Context, producer *kafka.Producer, at map[kafka.TopicPartition]int64) error {
	var entries []keyed.Entry
	for tp, offset := range at {
		if s != nil && offset > 0 {
			entries = append(entries, keyed.Entry{Key: latePrefix + tp.Topic, Value: keyed.Wrap([]byte("true"), 0)})
			s.Put(entries[len(entries)-1])
		}
	}
	return s.log(ctx, producer, entries)
}

// reset deletes all keys, and then stores the purpose.
func (s *taskState) reset(ctx context.Context, producer *kafka.Producer, purpose []byte) error {
	for after, done := "", false; !done; {
		entries := s.Scan("", after, 10_000)
		for i := range entries {
			after, entries[i].Value = entries[i].Key, nil
		}
		if done = len(entries) == 0; done {
			entries = []keyed.Entry{{Key: purposeKey, Value: purpose}}
		}
		s.Put(entries...)
		if err := s.log(ctx, producer, entries); err != nil {
			return err
		}
		if err := producer.Commit(ctx); err != nil {
			return err
		}
	}
	return nil
}

// log adds the last value of each key to the producer's transaction. The state may be nil.
func (s *taskState) log(ctx context.Context, producer *kafka.Producer, entries []keyed.Entry) error {
	if s == nil {
		return nil
	}
	if err := s.Err(); err != nil {
		return connectors.Retriable(err)
	}
	msgs, logged := make([]kafka.Message, 0, len(entries)), make(map[string]bool, len(entries))
	for _, e := range slices.Backward(entries) {
		if !logged[e.Key] {
			logged[e.Key] = true
			msgs = append(msgs, kafka.Message{Topic: s.topic, Key: []byte(e.Key), Value: e.Value})
		}
	}
	return producer.Send(ctx, msgs)
}

// offer returns the context of a call that sees the state. The state may be nil.
func (s *taskState) offer(ctx context.Context) context.Context {
	if s == nil {
		return ctx
	}
	return keyed.With(ctx, keyed.Access{Enabled: true, View: s.View()})
}

// accept stores the state of final outcomes for later calls, and adds the deletes of some expired keys to the last one.
// It checks two keys for each record, so expired keys go faster than new ones come. The state may be nil.
func (s *taskState) accept(outcomes []Outcome) {
	if s == nil || len(outcomes) == 0 {
		return
	}
	for i := range outcomes {
		for _, e := range outcomes[i].State {
			s.Put(e)
			s.expiring = s.expiring || keyed.Expires(e.Value)
		}
	}
	if !s.expiring {
		return
	}
	last, now := &outcomes[len(outcomes)-1], time.Now()
	entries := s.Scan("", s.swept, 2*len(outcomes))
	for _, e := range entries {
		if s.swept = e.Key; keyed.Unwrap(e.Value, now) == nil {
			e.Value = nil
			s.Put(e)
			last.State = append(last.State, e)
		}
	}
	if len(entries) < 2*len(outcomes) {
		s.swept = ""
	}
}

// hideReloads turns the reloads of a stateful function's tables into descriptions. The function may drop the rows
// that it has seen before, and a sink would delete these at the end of the reload. Truncations pass.
func (c *crew) hideReloads(in []kafka.Fetched) (err error) {
	if c.state == nil {
		return nil
	}
	for i := 0; i < len(in) && err == nil; i++ {
		m := &in[i]
		if !tableevent.Is(m) || tableevent.IsCommit(m) || !c.opts.State.Tables.MatchString(tableevent.Unwrap(*m).Topic) {
			continue
		}
		var e *tableevent.Event
		if e, err = tableevent.Decode(m); err != nil || e.Reload == "" {
			continue
		}
		switch {
		case e.Empties(): // the function may keep other rows in the copy, so the sink saves them
			c.truncation, e.Ordered = e.Reload, false
		case e.Reload != c.truncation:
			hideReload(e)
		}
		var headers []kafka.Header
		headers, err = e.Encode()
		m.Headers = append(headers, tableevent.Without(m.Headers, tableevent.Header)...)
	}
	return err
}

func hideReload(e *tableevent.Event) {
	if e.Kind == connectors.TableReloadEnded {
		e.EndsHiddenReload, e.Unswept = true, e.Cause != ""
		e.Doubted, e.Ordered = false, e.Gap == "" // the log's changes count as ordered again
	}
	e.Kind, e.Reload, e.Cause = connectors.TableDescribed, "", ""
}
