package transform

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors/configdef"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/format/arena"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// expression is a transform without a process: it runs records through a mapping. One is used from one goroutine; the mapping is shared.
type expression struct {
	mapping *mapping.Mapping
	text    string
	limit   time.Duration
	usage   *runner.Usage
	changes *changeRunner // nil unless it is a row mapping
	// used has the columns that a row mapping may read, unless it reads all.
	used     []string
	readsAll bool
	// given, unused and made are the memory of the mapping's input and result.
	given   mapping.Change
	unused  arena.Arena[change.Row]
	made    []mapping.Column
	columns columnNotes
	// converters read the keys of records that fail.
	converters convert.Config
	// stripper is nil unless a record mapping may mask only new rows.
	stripper *oldStripper
	// stale is nil unless a record mapping drops messages for their rows.
	stale *staleRecords
	enums enumSpelling
}

// openExpression returns what starts instances of a config's mapping.
func openExpression(v configdef.Values, d runner.Deps) openFunc {
	usage := usageFor(d)
	m, err := mapping.Compile(v.String(spec.Mapping), uint64(v.Int(spec.MappingCost)))
	limit := v.Duration(spec.BatchTimeout)
	columns := newColumnStore(d, v.String(spec.Mapping))
	return func(context.Context) (pipe.Function, error) {
		if err != nil { // the spec has looked, so an older version of the language accepted what this one does not
			return nil, fmt.Errorf("%s: %w", spec.Mapping, err)
		}
		usage.Is("mapping", "")
		e := &expression{mapping: m, text: v.String(spec.Mapping), limit: limit, usage: usage, converters: d.Converters}
		if !m.OnRows() {
			e.enums = enumSpellingOf(v, d.Converters)
			if mapping.EditsOnlyNewRows(e.text) {
				e.stripper = &oldStripper{}
			}
			if d.Pipeline != "" && filtersRows(m.Usage()) {
				e.columns.store = columns
				e.stale = &staleRecords{converters: d.Converters, places: columns.sharedPlaces()}
			}
			return e, nil
		}
		codec, err := change.NewCodec(d.Converters)
		if err != nil {
			return nil, err
		}
		e.used, e.readsAll = m.Usage().Mentions, m.Usage().UsesAll
		e.columns.store = columns
		e.columns.store.share(codec)
		e.changes = &changeRunner{
			codec: codec, options: &transformv1.ChangeOptions{Deletes: v.Bool(spec.MappingDeletes) || m.UsesOp()},
			output: outputOf(v), enableDeletes: "set " + spec.MappingDeletes + "=true (deletes=true in a source or sink)",
			mayRead:   func(column string) bool { return e.readsAll || slices.Contains(e.used, column) },
			isMapping: true, mayDrop: m.Usage().Drops, ignoresBefore: !m.Usage().NeedsOldValues(),
			oldRows: oldRowsOfMapping(v.String(spec.OldRows), e), oldReaders: newOldRowPolicy(v.String(spec.OldRows)),
			places: columns.sharedPlaces(), isDeterministic: m.Usage().Stable,
		}
		if v.String(spec.Tables) != "" && d.Pipeline == "" { // otherwise most tables lack the columns
			e.changes.masked = m.Usage().Masked
		}
		return e, nil
	}
}

// filtersRows reports whether a record mapping may drop messages, and reads nothing that tells one
// change of a row from another.
func filtersRows(u exprcolumns.Usage) bool {
	describesChange := func(member string) bool {
		return slices.Contains([]string{"type", "op", "old", "before", "es", "ts", "ts_ms", "source"}, member)
	}
	readsPosition := u.Uses("headers", "partition", "offset", "timestamp", "value_text")
	return u.Drops && !readsPosition && !slices.ContainsFunc(u.Mentions, describesChange)
}

// TakesSamples is true, because a mapping has no side effects.
func (*expression) TakesSamples() bool { return true }

// TakesDrafts reports whether the mapping gets rows, and not the bytes of messages.
func (e *expression) TakesDrafts() bool { return e.changes != nil }

// errSlow: a record took too long.
var errSlow = configdef.Errorf("the mapping takes longer than %s", configdef.Ref("function.batch.timeout.ms"))

// Apply implements pipe.Function.
func (e *expression) Apply(ctx context.Context, records []kafka.Fetched) ([]pipe.Outcome, error) {
	return e.columns.around(ctx, func() ([]pipe.Outcome, error) {
		if e.stripper == nil {
			return e.mapAll(ctx, records)
		}
		return e.stripper.around(e.converters, records, func(in []kafka.Fetched) ([]pipe.Outcome, error) {
			return e.mapAll(ctx, in)
		})
	})
}

func (e *expression) mapAll(ctx context.Context, records []kafka.Fetched) ([]pipe.Outcome, error) {
	began := time.Now()
	out := make([]pipe.Outcome, 0, len(records))
	for len(out) < len(records) {
		out = e.some(ctx, records, out)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	if e.changes == nil {
		markOwnParts(records, out)
	}
	for i := 0; e.stale != nil && i < len(records); i++ {
		e.stale.settle(&records[i], &out[i], false)
	}
	keys := keyReader{converters: e.converters}
	keys.nameFailures(records, out)
	e.usage.Called(called(records, out, time.Since(began)))
	return out, nil
}

// some goes on with records for as long as the limit. Each has at least the limit's time so, and at most twice as much: a context for each would cost more
// than most mappings.
func (e *expression) some(ctx context.Context, records []kafka.Fetched, out []pipe.Outcome) []pipe.Outcome {
	since := time.Now()
	ctx, cancel := context.WithTimeoutCause(ctx, 2*e.limit, errSlow)
	defer cancel()
	for len(out) < len(records) && time.Since(since) <= e.limit {
		out = append(out, e.one(ctx, &records[len(out)]))
	}
	return out
}

func (e *expression) one(ctx context.Context, m *kafka.Fetched) pipe.Outcome {
	if e.changes != nil {
		return e.mapRows(ctx, m)
	}
	r := mapping.Record{Topic: m.Topic, Partition: m.Partition, Offset: m.Offset, TimestampMS: m.TimestampMS, Key: m.Key}
	r.Value = e.enums.forStep(m.Value)
	if len(m.Headers) > 0 {
		r.Headers = make([]mapping.Header, len(m.Headers))
		for i, h := range m.Headers {
			r.Headers[i] = mapping.Header(h)
		}
	}
	action, made, err := e.mapping.Apply(ctx, &r)
	if err != nil {
		return pipe.Outcome{Action: pipe.Fail, Reason: err.Error()}
	}
	switch action {
	case mapping.Keep:
		return pipe.Outcome{Action: pipe.Keep}
	case mapping.Drop:
		return pipe.Outcome{Action: pipe.Drop}
	default:
		o := pipe.Outcome{Action: pipe.Replace, Records: make([]kafka.Message, len(made))}
		for i, x := range made {
			o.Records[i] = kafka.Message{
				Topic: x.Topic, Key: x.Key, Value: e.enums.fromStep(x.Value), TimestampMS: x.TimestampMS,
			}
			for _, h := range x.Headers {
				o.Records[i].Headers = append(o.Records[i].Headers, kafka.Header(h))
			}
		}
		return o
	}
}

// Close implements pipe.Function.
func (e *expression) Close() error {
	e.columns.close()
	return nil
}
