package worker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
	"github.com/millrace/millrace/internal/kafka"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
	"github.com/millrace/millrace/worker/transform"
)

// trialTime bounds a trial, and trialFields the fields that it counts.
const (
	trialTime   = 30 * time.Second
	trialFields = 200
)

// Try runs records through functions or configs, as tasks do before they write, and writes nothing.
func (w *Worker) Try(ctx context.Context, in *api.NodeTrial) (*api.NodeTried, error) {
	ctx, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()
	records := make([]kafka.Fetched, len(in.Records))
	for i := range in.Records {
		records[i] = fetched(&in.Records[i])
	}
	t := tally{
		in: records, results: make([][]pipe.Outcome, len(in.Runs)),
		base: slices.Repeat([]pipe.Outcome{{Action: pipe.Keep}}, len(records)),
	}
	results := t.results
	var used []api.FunctionUsage
	for i := range in.Runs {
		run := &in.Runs[i]
		meter := newRunMeter()
		f, err := w.open(ctx, run, meter)
		if err != nil {
			return nil, fault.New(fault.Invalid, "%s does not start: %v", run.Name, config.NewRedactor(run.Config).Error(err))
		}
		if _, sinks := f.(*sinkTrial); sinks && !t.sinks {
			t.sinks = true
			if t.base, err = plainSink(ctx, run.Config, records); err != nil {
				return nil, err
			}
		}
		results[i], err = pipe.ApplyToRows(ctx, f, records)
		_ = f.Close()
		used = append(used, meter.take())
		if err != nil {
			return nil, fault.New(fault.Invalid, "%s failed: %v", run.Name, config.NewRedactor(run.Config).Error(err))
		}
		if len(results[i]) != len(records) {
			return nil, fault.New(fault.Invalid, "%s returned %d results for %d records", run.Name, len(results[i]),
				len(records))
		}
	}
	out := t.sum(in.Samples)
	out.Usage = used
	return out, nil
}

// plainSink is what a sink would get of the records without its transforms.
func plainSink(ctx context.Context, raw map[string]string, records []kafka.Fetched) ([]pipe.Outcome, error) {
	plain := maps.Clone(raw)
	maps.DeleteFunc(plain, func(k, _ string) bool {
		return k == smt.Transforms ||
			strings.HasPrefix(k, smt.Transforms+".")
	})
	s, err := newSinkTrial(ctx, plain)
	if err != nil {
		return nil, fault.New(fault.Invalid, "%v", config.NewRedactor(raw).Error(err))
	}
	defer s.stop()
	return s.Apply(ctx, records)
}

// hasProtectedRows reports whether a run may get protected values. It does not know which these are, so
// it passes on nothing that the function prints (I11).
func hasProtectedRows(run *api.NodeRun) bool { return run.Config[config.StreamProtect] != "" }

// open starts what a run stands for.
func (w *Worker) open(ctx context.Context, run *api.NodeRun, meter *runMeter) (pipe.Function, error) {
	d := runner.Deps{
		Connector: run.Name, Logger: w.opts.Logger.With("trial", run.Name), Progress: meter.progress,
		Secrets: &config.Secrets{}, Functions: w.opts.Functions,
	}
	d.Secrets.Learn(run.Config)
	if hasProtectedRows(run) {
		d.Logger = slog.New(slog.DiscardHandler)
	}
	var version *clusterv1.FunctionVersion
	if f := run.Function; f != nil {
		version = &clusterv1.FunctionVersion{Version: f.Version, Digest: f.Digest, Settings: f.Settings}
		if f.Code != nil {
			version.Code = &clusterv1.FunctionCode{Digest: f.Code.Digest, Size: f.Code.Size, File: f.Code.File}
		}
	}
	p, ok := connectors.Lookup(run.Config[config.ConnectorClass])
	if !ok || p.Kind == connectors.KindTransform {
		return transform.OpenTrial(ctx, run.Name, version, run.Config, d, w.code.Use)
	}
	if p.Kind == connectors.KindSource || p.Converts {
		return nil, fmt.Errorf("connectors of class %s cannot be tried on records of a topic", p.Class)
	}
	s, err := newSinkTrial(ctx, run.Config)
	if err != nil {
		return nil, err
	}
	for _, stage := range smt.Stages(run.Config) {
		if s.stage != nil {
			return nil, errors.Join(errors.New("a sink with several steps cannot be tried on records of a topic"), s.Close())
		}
		if s.stage, err = transform.OpenTrial(ctx, run.Name, version, stage, d, w.code.Use); err != nil {
			s.stop()
			return nil, err
		}
	}
	return s, nil
}

// sinkTrial does with records what a sink does before it writes them.
type sinkTrial struct {
	stage pipe.Function // the function or mapping among its transforms; nil: there is none
	dec   *convert.Decoder
	apply func(*record.Record) (bool, error) // nil: nothing
	enc   *convert.Encoder
	stop  func() // closes the classes of plugins
}

func newSinkTrial(ctx context.Context, raw map[string]string) (*sinkTrial, error) {
	c, err := usable(raw)
	if err != nil {
		return nil, err
	}
	p, v := c.plugin, c.values
	if p.Adapt != nil {
		own := *p
		p.Adapt(&own, c.resolved)
		p = &own
	}
	s := &sinkTrial{}
	if s.dec, err = convert.NewDecoder(convertersOf(p, v)); err != nil {
		return nil, err
	}
	var o smt.Options
	if s.dec.Debezium() || p.Rows {
		o.Fold = (&convert.Folder{Rows: p.Rows}).Fold
	}
	if s.enc, err = convert.NewEncoder(convert.Config{Key: convert.JSON, Value: convert.CanalJSON}); err != nil {
		return nil, err
	}
	o.Start, s.stop = smt.Plugins(ctx, raw[config.Name], nil, nil)
	if s.apply, err = transforms(c.resolved, o); err != nil {
		s.stop()
		return nil, err
	}
	return s, nil
}

// Apply implements pipe.Function.
func (s *sinkTrial) Apply(ctx context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	staged := slices.Repeat([]pipe.Outcome{{Action: pipe.Keep}}, len(in))
	if s.stage != nil {
		var err error
		if staged, err = s.stage.Apply(ctx, in); err != nil {
			return nil, err
		}
	}
	out := make([]pipe.Outcome, len(in))
	for i := range in {
		if out[i] = staged[i]; staged[i].Action == pipe.Fail || staged[i].Action == pipe.Drop {
			continue
		}
		out[i] = pipe.Outcome{Action: pipe.Drop}
		for _, m := range pipe.Made(&in[i], &staged[i]) {
			made, err := s.one(&in[i], m)
			if err != nil {
				out[i] = pipe.Outcome{Action: pipe.Fail, Reason: err.Error()}
				break
			}
			if len(made) > 0 {
				out[i].Action, out[i].Records = pipe.Replace, append(out[i].Records, made...)
			}
		}
	}
	return out, nil
}

// one makes of a message what the sink gets, as messages again.
func (s *sinkTrial) one(in *kafka.Fetched, m kafka.Message) (out []kafka.Message, err error) {
	records, err := s.dec.Decode(nil, kafka.Fetched{
		Topic: in.Topic, Partition: in.Partition, Offset: in.Offset, Key: m.Key, Value: m.Value, Headers: m.Headers,
		TimestampMS: m.TimestampMS,
	})
	if err != nil {
		return nil, err
	}
	for i := range records {
		r := &records[i]
		if s.apply != nil {
			if keep, err := s.apply(r); err != nil {
				return nil, err
			} else if !keep {
				continue
			}
		}
		made := kafka.Message{Topic: r.Topic, TimestampMS: r.TimestampMS, Headers: m.Headers}
		if made.Key, _, err = s.enc.Key(nil, r.Topic, r.Key); err != nil {
			return nil, err
		}
		if made.Value, _, err = s.enc.Value(nil, r.Topic, r.Value); err != nil {
			return nil, err
		}
		out = append(out, made)
	}
	return out, nil
}

// Close implements pipe.Function.
func (s *sinkTrial) Close() error {
	s.stop()
	if s.stage != nil {
		return s.stage.Close()
	}
	return nil
}

// tally sums up what became of records.
type tally struct {
	in      []kafka.Fetched
	results [][]pipe.Outcome // by run
	// base is what became of them if nothing happened. Of sinks that is written in another form than the records
	// themselves.
	base  []pipe.Outcome
	sinks bool
}

// differ names the fields in which two outcomes of a record differ.
func (t *tally) differ(i int, a, b *pipe.Outcome) (fields []string) {
	for _, d := range pipe.Compare(&t.in[i], a, b) {
		if t.sinks && d.Field == "ts" { // when it was written
			continue
		}
		fields = append(fields, d.Field)
	}
	return fields
}

// action names what became of a record. One that is made anew as it was is kept.
func (t *tally) action(run, i int) string {
	switch o := &t.results[run][i]; {
	case o.Action == pipe.Fail:
		return "fail"
	case o.Action == pipe.Drop || o.Action == pipe.Replace && len(o.Records) == 0:
		return "drop"
	case len(t.differ(i, &t.base[i], o)) == 0:
		return "keep"
	}
	return "change"
}

// sum counts the outcomes and chooses samples: first the records that people look for. A single run is compared with
// base.
func (t *tally) sum(samples int) *api.NodeTried {
	out := &api.NodeTried{
		Counts: make([]api.TrialCounts, len(t.results)), Fields: map[string]int{},
		Samples: []api.NodeSample{},
	}
	type found struct {
		index  int
		plain  bool // nothing to see
		fields []string
	}
	all := make([]found, len(t.in))
	for i := range t.in {
		failed := false
		for run := range t.results {
			action := t.action(run, i)
			count(&out.Counts[run], action)
			failed = failed || action == "fail"
		}
		other := &t.base[i]
		if len(t.results) > 1 {
			other = &t.results[1][i]
		}
		all[i] = found{index: i, fields: t.differ(i, other, &t.results[0][i])}
		for _, field := range all[i].fields {
			if _, known := out.Fields[field]; known || len(out.Fields) < trialFields {
				out.Fields[field]++
			}
		}
		if len(all[i].fields) > 0 {
			out.Different++
		}
		all[i].plain = len(all[i].fields) == 0 && !failed
	}
	slices.SortStableFunc(all, func(a, b found) int {
		switch {
		case a.plain == b.plain:
			return 0
		case a.plain:
			return 1
		}
		return -1
	})
	all = all[:min(len(all), samples)]
	slices.SortFunc(all, func(a, b found) int { return a.index - b.index })
	for _, x := range all {
		s := api.NodeSample{Index: x.index, Different: append([]string{}, x.fields...)}
		for run := range t.results {
			s.Outcomes = append(s.Outcomes, outcome(&t.in[x.index], &t.results[run][x.index], t.action(run, x.index)))
		}
		out.Samples = append(out.Samples, s)
	}
	return out
}

func count(c *api.TrialCounts, action string) {
	switch action {
	case "keep":
		c.Kept++
	case "change":
		c.Changed++
	case "drop":
		c.Dropped++
	case "fail":
		c.Failed++
	}
}

func outcome(in *kafka.Fetched, o *pipe.Outcome, action string) api.NodeOutcome {
	out := api.NodeOutcome{Action: action, Reason: o.Reason}
	for _, m := range pipe.Made(in, o) {
		x := api.NodeMessage{Topic: m.Topic, TimestampMS: m.TimestampMS, Key: m.Key, Value: m.Value}
		for _, h := range m.Headers {
			x.Headers = append(x.Headers, api.NodeHeader(h))
		}
		out.Messages = append(out.Messages, x)
	}
	return out
}

func fetched(m *api.NodeMessage) kafka.Fetched {
	out := kafka.Fetched{
		Topic: m.Topic, Partition: m.Partition, Offset: m.Offset, TimestampMS: m.TimestampMS, Key: m.Key,
		Value: m.Value,
	}
	for _, h := range m.Headers {
		out.Headers = append(out.Headers, kafka.Header(h))
	}
	return out
}
