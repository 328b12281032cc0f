// Package steprun runs a worker's mapping, selection, join or sum in memory, for simulations.
package steprun

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
	"github.com/millrace/millrace/worker/transform"
)

// Connector is the name under which each step runs.
const Connector = "step"

// Step is a running step.
type Step struct {
	keys     map[string]string
	mapping  pipe.Function
	operator pipe.Operator
	state    map[string][]byte
	out      []kafka.Message
	offset   int64
}

// New returns a step with a config. Without keys, it passes each message unchanged.
func New(keys map[string]string) *Step { return &Step{keys: keys, state: map[string][]byte{}} }

// HasState reports whether a started step is a join or a sum.
func (s *Step) HasState() bool { return s.operator != nil }

// Start opens the step again, with the state that it has stored.
func (s *Step) Start(ctx context.Context) (err error) {
	switch keys := s.keys; {
	case keys == nil || s.mapping != nil:
	case keys[spec.Mapping] != "" || keys[spec.SelectOrigins] != "":
		s.mapping, err = worker.OpenMapping(ctx, &api.NodeRun{Name: Connector, Config: keys})
	default:
		values, _ := spec.Spec().Parse(keys) // it lacks only the topics
		deps := runner.Deps{Logger: slog.New(slog.DiscardHandler), Progress: &runner.Progress{}, Pipeline: "p"}
		s.operator, err = transform.NewOperator(values, deps, (*transaction)(s))
	}
	return err
}

// Apply returns the results of a message.
func (s *Step) Apply(ctx context.Context, m kafka.Message) ([]kafka.Message, error) {
	s.offset++
	in := kafka.Fetched{
		Topic: "stream", Offset: s.offset, TimestampMS: m.TimestampMS, Key: m.Key, Value: m.Value, Headers: m.Headers,
	}
	switch {
	case s.operator != nil:
		s.out = nil
		rejected, err := s.operator.Process(ctx, &in)
		err = errors.Join(rejected, err, s.operator.Flush(ctx))
		return s.out, err
	case s.mapping != nil:
		outcomes, err := pipe.ApplyToRows(ctx, s.mapping, []kafka.Fetched{in})
		if err != nil {
			return nil, err
		}
		if outcomes[0].Action == pipe.Fail {
			return nil, errors.New(outcomes[0].Reason)
		}
		return pipe.Made(&in, &outcomes[0]), nil
	}
	return []kafka.Message{m}, nil
}

// transaction holds the state and the results of a step's operator.
type transaction Step

func (s *transaction) Get(key string) []byte                { return s.state[key] }
func (*transaction) StartedLate(string) bool                { return false }
func (s *transaction) Checkpoint(ctx context.Context) error { return s.operator.Flush(ctx) }
func (s *transaction) Spill(ctx context.Context) error      { return s.operator.Flush(ctx) }

func (s *transaction) Put(key string, value []byte) {
	s.state[key] = value
	if value == nil {
		delete(s.state, key)
	}
}

func (s *transaction) Scan(prefix, after string, limit int) (found []keyed.Entry) {
	for key := range maps.Keys(s.state) {
		if strings.HasPrefix(key, prefix) && key > after {
			found = append(found, keyed.Entry{Key: key, Value: s.state[key]})
		}
	}
	slices.SortFunc(found, func(a, b keyed.Entry) int { return strings.Compare(a.Key, b.Key) })
	return found[:min(limit, len(found))]
}

func (s *transaction) Emit(_ context.Context, m kafka.Message) error {
	s.out = append(s.out, m)
	return nil
}
