package pipe

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/keyed"
	"github.com/millrace/millrace/internal/tableevent"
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

// taskState is a task's store with its changelog.
type taskState struct {
	*keyed.Store
	topic string
	// swept is the last key that was checked for expiry. It belongs to the instance that has the task's only lane.
	swept string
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
	reset := "stop the connector, and run millrace connector offsets reset " + d.Connector
	switch err = s.restore(ctx, d, admin); {
	case err != nil:
	case !hasOffsets:
		err = s.reset(ctx, producer, purpose)
	case s.Get(purposeKey) == nil:
		err = fmt.Errorf("the connector has offsets, but topic %s does not have its state: %s", s.topic, reset)
	case !bytes.Equal(s.Get(purposeKey), purpose):
		err = fmt.Errorf("the state in topic %s was built with another config: undo the change, or %s", s.topic, reset)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *taskState) ensureChangelog(ctx context.Context, d runner.Deps, admin *kafka.Admin) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	err := admin.EnsureTopic(ctx, s.topic, kafka.TopicConfig{
		Partitions: 1, Replication: d.Settings.Creation.For(s.topic).Replication,
		Configs: keyed.ChangelogConfigs(),
	})
	if err != nil {
		return err
	}
	settings, _ := admin.TopicSettings(ctx, s.topic) // the login may lack this right
	if strings.Contains(settings["cleanup.policy"], "delete") {
		return fmt.Errorf("topic %s would lose the connector's state: set its cleanup.policy to compact", s.topic)
	}
	return nil
}

func (s *taskState) restore(ctx context.Context, d runner.Deps, admin *kafka.Admin) error {
	if err := s.ensureChangelog(ctx, d, admin); err != nil {
		return err
	}
	ends, err := admin.ListOffsets(ctx, s.topic, kafka.Latest)
	if err != nil {
		return err
	}
	end, began, records := ends[kafka.TopicPartition{Topic: s.topic}], time.Now(), 0
	loader := keyed.Loader{Store: s.Store}
	err = kafka.ReadToEnd(ctx, d.Kafka, admin, s.topic, []int32{0}, func(m kafka.Fetched) error {
		loader.Put(string(m.Key), bytes.Clone(m.Value))
		if records++; records%10_000 != 0 {
			return nil
		}
		d.Live.Started() // only a started task reports its progress
		d.Live.Moved()
		d.Progress.Report(map[string]string{"state": fmt.Sprintf("restoring: offset %d of %d", m.Offset, end)})
		return s.Err()
	})
	if err != nil {
		return fmt.Errorf("cannot restore the state from topic %s: %w", s.topic, err)
	}
	loader.Flush()
	d.Progress.Report(map[string]string{
		"state":       fmt.Sprintf("restored %d records in %v", records, time.Since(began).Round(time.Millisecond)),
		"state.topic": s.topic,
	})
	return s.Err()
}

// reset deletes all keys, and then stores the purpose.
func (s *taskState) reset(ctx context.Context, producer *kafka.Producer, purpose []byte) error {
	for done := false; !done; {
		entries := s.Scan("", "", 10_000)
		for i := range entries {
			entries[i].Value = nil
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

// offer returns the context of a call that sees the state after the given outcomes. The state may be nil.
func (s *taskState) offer(ctx context.Context, earlier []Outcome) context.Context {
	if s == nil {
		return ctx
	}
	view := s.View()
	for i := range earlier {
		view.Put(earlier[i].State...)
	}
	return keyed.With(ctx, keyed.Access{Enabled: true, View: view})
}

// accept stores the state of final outcomes for later calls, and adds the deletes of some expired keys to the last one.
// It checks two keys for each record, so expired keys go faster than new ones come. The state may be nil.
func (s *taskState) accept(outcomes []Outcome) {
	if s == nil || len(outcomes) == 0 {
		return
	}
	for i := range outcomes {
		s.Put(outcomes[i].State...)
	}
	last, now := &outcomes[len(outcomes)-1], time.Now()
	entries := s.Scan("", s.swept, 2*len(outcomes))
	s.swept = ""
	for _, e := range entries {
		if s.swept = e.Key; keyed.Unwrap(e.Value, now) == nil {
			e.Value = nil
			s.Put(e)
			last.State = append(last.State, e)
		}
	}
}

// hideReloads turns the reloads of a stateful function's tables into descriptions. The function may drop the rows
// that it has seen before, and a sink would delete these at the end of the reload.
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
		if f := e.Unapplied("reloads do not pass a function with state"); f != nil {
			c.SetFindings("state "+e.Origin+" "+e.Name, *f)
		}
		e.Kind, e.Reload, e.Cause = connectors.TableDescribed, "", ""
		var headers []kafka.Header
		headers, err = e.Encode()
		m.Headers = append(headers, tableevent.Without(m.Headers, tableevent.Header)...)
	}
	return err
}
