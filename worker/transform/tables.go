package transform

import (
	"context"
	"regexp"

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
		return &tableFilter{f, tables}, nil
	}
}

// tableFilter keeps the records of other tables without a call.
type tableFilter struct {
	pipe.Function
	tables *regexp.Regexp
}

// TakesSamples is always true, because the samples of other tables stay exact.
func (*tableFilter) TakesSamples() bool { return true }

// NamedColumns implements pipe.ColumnNamer.
func (t *tableFilter) NamedColumns(topic string) (columns []string, ok bool) {
	if !t.tables.MatchString(topic) {
		return nil, true
	}
	if inner, ok := t.Function.(pipe.ColumnNamer); ok {
		return inner.NamedColumns(topic)
	}
	return nil, false
}

// AcceptsRename implements pipe.RenameAcceptor.
func (t *tableFilter) AcceptsRename(name string) bool {
	inner, ok := t.Function.(pipe.RenameAcceptor)
	return ok && inner.AcceptsRename(name)
}

// Apply implements pipe.Function.
func (t *tableFilter) Apply(ctx context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	inner, ok := t.Function.(interface{ TakesSamples() bool })
	takesSamples := ok && inner.TakesSamples()
	out, matches := make([]pipe.Outcome, len(in)), map[string]bool{}
	var chosen []kafka.Fetched
	var at []int
	for i := range in {
		m := &in[i]
		if _, known := matches[m.Topic]; !known {
			matches[m.Topic] = t.tables.MatchString(m.Topic)
		}
		switch {
		case !matches[m.Topic]:
			out[i].Action = pipe.Keep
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
