package derive

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/trace"
	"github.com/millrace/millrace/internal/verify/contract"
)

// ReadRow returns the row of a schema.table that a condition or a key selects, as the first load
// writes it. It returns nil if there is none.
func (r *Route) ReadRow(ctx context.Context, name, where string, key contract.Keys) (row *api.NodeMessage, _ error) {
	defer r.closeReader()
	p, err := r.newPass(true)
	if err != nil {
		return nil, err
	}
	defer p.close()
	_, err = p.readSource(ctx, r.tables[name], selection{where: where, keys: key, limit: 1}, func(rows []item) error {
		if len(rows) > 0 {
			row = &rows[0].NodeMessage
		}
		return nil
	})
	return row, err
}

// KeepsKey reports whether the steps surely leave the key of a schema.table as it is.
func (r *Route) KeepsKey(ctx context.Context, name string) bool {
	t := r.tables[name]
	isSkipped := func(s *step) bool { return s.skipped != nil }
	return r.keeps(ctx, t, len(r.steps), r.keyOf(t.Table)) && !slices.ContainsFunc(r.stepsOf(t, len(r.steps)), isSkipped)
}

// Follow runs one change of a schema.table through steps, and returns the results that pass them. It
// calls only deterministic functions, so the engine must not be that of a preview.
func (e *Engine) Follow(ctx context.Context, steps []definition.Step, table string, m api.NodeMessage,
) (passage trace.Passage, results []api.NodeMessage) {
	results = []api.NodeMessage{m}
	for _, s := range steps {
		if !s.Applies(table) || s.Sum != nil || s.Join != nil && !topicsOf(s.Join.Table).MatchString(m.Topic) {
			continue
		}
		at := trace.Passage{Step: s.Label, IsWhen: s.Label == stored.WhenLabel}
		if at.IsWhen && areStale(results) {
			break
		}
		hadRow := hasRow(results)
		results, at.Result, at.Why = e.runStep(ctx, s, results)
		if at.Result != trace.Passes {
			return at, nil
		}
		if hadRow && !hasRow(results) {
			passage = trace.Passage{Result: trace.Deletes, Step: s.Label}
		}
	}
	passage.IsStale = areStale(results)
	return passage, results
}

// areStale reports whether all messages only remove a step's stale results from the copies.
func areStale(messages []api.NodeMessage) bool {
	isMark := func(h api.NodeHeader) bool { return h.Key == tableevent.StaleHeader }
	isEvent := func(m api.NodeMessage) bool { return !slices.ContainsFunc(m.Headers, isMark) }
	return !slices.ContainsFunc(messages, isEvent)
}

// runStep returns a step's results. For trace.NotRun, it says why.
func (e *Engine) runStep(ctx context.Context, s definition.Step, in []api.NodeMessage,
) (out []api.NodeMessage, _ trace.StepResult, why string) {
	text := s.Keys[transform.Mapping]
	switch {
	case s.Join != nil, strings.EqualFold(s.Keys[transform.State], "true"):
		return nil, trace.NotRun, "it depends on stored state"
	case text != "" && !mapping.IsDeterministic(text):
		return nil, trace.NotRun, "it is not deterministic"
	}
	f, err := e.start(ctx, s.Keys)
	if errors.Is(err, ErrNotDeterministic) {
		return nil, trace.NotRun, "its function is not declared deterministic, and may have side effects"
	}
	if err != nil {
		return nil, trace.NotRun, "it does not start"
	}
	outcomes, err := f.Apply(ctx, in)
	if err != nil || len(outcomes) != len(in) { // the error's text may have values
		return nil, trace.NotRun, "it does not answer"
	}
	for i, o := range outcomes {
		if o.Action == "fail" {
			return nil, trace.Fails, ""
		}
		if o.Action == "keep" {
			out = append(out, in[i])
		}
		for _, made := range o.Messages {
			next := in[i]
			next.Key, next.Value = made.Key, made.Value
			if areStale([]api.NodeMessage{made}) {
				next.Headers = made.Headers
			}
			out = append(out, next)
		}
	}
	if len(out) == 0 {
		return nil, trace.Drops, ""
	}
	return out, trace.Passes, ""
}

// hasRow reports whether some messages may be more than deletes.
func hasRow(messages []api.NodeMessage) bool {
	codec, err := change.NewCodec(convert.Config{})
	if err != nil {
		return true
	}
	return slices.ContainsFunc(messages, func(m api.NodeMessage) bool {
		decoded, err := codec.Decode(&kafka.Fetched{Topic: m.Topic, Key: m.Key, Value: m.Value})
		return err != nil || slices.ContainsFunc(decoded.Changes, func(c change.Change) bool { return c.Op != change.Delete })
	})
}
