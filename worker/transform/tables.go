package transform

import (
	"context"
	"regexp"
	"sync"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// openFunc starts an instance of a function.
type openFunc = func(context.Context) (pipe.Function, error)

// forTables limits a function to the tables that match a pattern; "" means all.
func forTables(pattern string, open openFunc) openFunc {
	if pattern == "" {
		return open
	}
	return func(ctx context.Context) (pipe.Function, error) {
		tables, err := spec.TablePattern(pattern)
		if err != nil {
			return nil, err
		}
		f, err := open(ctx)
		if err != nil {
			return nil, err
		}
		return &tableFilter{Function: f, tables: tables, matches: map[string]bool{}}, nil
	}
}

// tableFilter keeps the records of other tables without a call.
type tableFilter struct {
	pipe.Function
	tables *regexp.Regexp
	mu     sync.Mutex // guards: matches
	// matches caches the results of tables by topic.
	matches map[string]bool
}

// matchesMax bounds the cache of a tableFilter.
const matchesMax = 20_000

func (t *tableFilter) takes(topic string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	matches, known := t.matches[topic]
	if !known {
		if len(t.matches) >= matchesMax {
			clear(t.matches)
		}
		matches = t.tables.MatchString(topic)
		t.matches[topic] = matches
	}
	return matches
}

// takesAll reports whether all messages are real rows of the function's tables.
func (t *tableFilter) takesAll(in []kafka.Fetched) bool {
	for i := range in {
		isNewTopic := i == 0 || in[i].Topic != in[i-1].Topic
		if isNewTopic && !t.takes(in[i].Topic) || isSample(&in[i]) {
			return false
		}
	}
	return true
}

// TakesSamples is always true, because the samples of other tables stay exact.
func (*tableFilter) TakesSamples() bool { return true }

// Profile returns that of the function.
func (t *tableFilter) Profile() pipe.Profile { return pipe.ProfileOf(t.Function) }

// TakesDrafts reports whether the function does.
func (t *tableFilter) TakesDrafts() bool { return pipe.TakesDrafts(t.Function) }

// Apply implements pipe.Function.
func (t *tableFilter) Apply(ctx context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	inner, ok := t.Function.(interface{ TakesSamples() bool })
	takesSamples := ok && inner.TakesSamples()
	if t.takesAll(in) {
		return t.Function.Apply(ctx, in)
	}
	out := make([]pipe.Outcome, len(in))
	var chosen []kafka.Fetched
	var at []int
	for i := range in {
		switch m := &in[i]; {
		case !t.takes(m.Topic):
			out[i].Action, out[i].Bypassed = pipe.Keep, true
		case !takesSamples && isSample(m):
			out[i].Action = pipe.Drop
		default:
			chosen, at = append(chosen, *m), append(at, i)
		}
	}
	got, err := t.Function.Apply(ctx, chosen)
	if err != nil {
		return nil, err
	}
	for n, i := range at {
		out[i] = got[n]
	}
	return out, nil
}
