package replay

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/rewind"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker"
	"github.com/millrace/millrace/worker/code"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/transform"
)

// Request says which version runs on which records. Its fields are the flags of function replay.
type Request struct {
	Version, Against, Topic, From, To string
	Connector                         string
	Diff, Written                     bool
	Samples                           int
}

// Cluster gives access to the function, its code and the topics.
type Cluster struct {
	API *api.Client
	// Kafka connects to the brokers. Run closes the connection.
	Kafka func() (kafka.Config, *kafka.Admin, error)
	// Log receives the output of the function's processes.
	Log *slog.Logger
	// Ask, if set, learns the highest possible number of calls before the first one. Its error ends the replay.
	Ask func(calls int64) error
}

// rerunBatch is how many records go through the versions at a time.
const rerunBatch = 1000

// Result is what a replay has found.
type Result struct {
	Function string `json:"function"`
	Version  string `json:"version"`
	Against  string `json:"against,omitempty"`
	// Connector whose output it was compared with, and how many of its transactions are not whole any more.
	Connector string `json:"connector,omitempty"`
	Gone      int    `json:"gone,omitempty"`
	Topic     string `json:"topic"`
	Records   int    `json:"records"`
	Written   int    `json:"written,omitempty"`
	Dropped   int    `json:"dropped"`
	Failed    int    `json:"failed"`
	// Different is how many records the two versions make something else of, and Fields in how many each field differs.
	Different int                `json:"different"`
	Fields    map[string]int     `json:"fields,omitempty"`
	Samples   []api.ShadowSample `json:"samples,omitempty"`
	Failures  []string           `json:"failures,omitempty"`
	// Note says how the input differs from the request.
	Note string `json:"note,omitempty"`
}

// Run replays the records through the function of that name. It fills in the request's defaults.
func (r *Request) Run(ctx context.Context, c Cluster, name string) (*Result, error) {
	f, err := c.API.Function(ctx, name)
	if err != nil {
		return nil, err
	}
	h, err := r.findHost(ctx, c.API, name)
	if err != nil {
		return nil, err
	}
	compares, err := r.complete(f, h)
	if err != nil {
		return nil, err
	}
	p := player{Request: r, out: &Result{Function: name, Version: r.Version, Topic: r.Topic, Fields: map[string]int{}}}
	if h != nil {
		p.input, err = worker.OpenFunctionInput(ctx, h.pipeline, h.Config, c.Log)
		if err != nil {
			return nil, err
		}
		defer p.input.Close()
	}
	dir, err := os.MkdirTemp("", "millrace-replay-")
	if err != nil {
		return nil, fmt.Errorf("cannot create the directory for the function's code: %w", err)
	}
	defer os.RemoveAll(dir)
	files := code.New(dir, 1<<40, c.API.FetchCode, c.Log)
	open := func(version string) (pipe.Function, error) {
		v, err := versionOf(f, version)
		if err != nil {
			return nil, err
		}
		if p.input != nil {
			return transform.OpenVersionWith(ctx, name, v, p.input.Config, files.Use, p.input.Deps)
		}
		return transform.OpenVersion(ctx, name, v, nil, files.Use, c.Log)
	}
	k, a, err := c.Kafka()
	if err != nil {
		return nil, err
	}
	defer a.Close()
	from, end, err := r.Span(ctx, a)
	if err != nil {
		return nil, err
	}
	if c.Ask != nil {
		calls, err := countChanges(ctx, k, maps.Clone(from), end)
		if compares { // two versions run
			calls *= 2
		}
		if err == nil {
			err = c.Ask(calls)
		}
		if err != nil {
			return nil, err
		}
	}
	if p.now, err = open(r.Version); err != nil {
		return nil, fault.New(fault.Unavailable, "version %s: %v", r.Version, err)
	}
	defer p.now.Close()
	if r.Written {
		return p.out, p.runWritten(ctx, k, a, h.ConnectorInfo, from)
	}
	if h != nil && h.pipeline != "" {
		stream, err := rewind.Open(ctx, k, a, r.Topic)
		if err != nil {
			return nil, err
		}
		tp := kafka.TopicPartition{Topic: r.Topic}
		from[tp], err = p.placeInStream(ctx, c.API, stream, h, from[tp])
		if err != nil {
			return nil, err
		}
	}
	if compares {
		p.out.Against = r.Against
		if p.then, err = open(r.Against); err != nil {
			return nil, fault.New(fault.Unavailable, "version %s: %v", r.Against, err)
		}
		defer p.then.Close()
	}
	if r.To != "" {
		if err := a.EnsureTopic(ctx, r.To, kafka.TopicConfig{Partitions: -1, Replication: -1}); err != nil {
			return nil, err
		}
		if p.producer, err = kafka.NewProducer(ctx, k, "", kafka.ProducerOptions{}); err != nil {
			return nil, err
		}
		defer p.producer.Close()
	}
	take := func(m kafka.Fetched) error { return p.take(ctx, m) }
	if err := kafka.ReadRange(ctx, k, kafka.ConsumerOptions{}, from, end, take); err != nil {
		return nil, err
	}
	return p.out, p.flush(ctx)
}

// complete checks the request, and fills in its defaults. h may be nil. compares is true if a second
// version must run.
func (r *Request) complete(f *api.Function, h *host) (compares bool, _ error) {
	r.Version = cmp.Or(r.Version, f.Current)
	if h != nil {
		r.Topic = cmp.Or(r.Topic, strings.Join(h.topics(), ","))
	}
	// A target has no results to compare, and a second version would repeat its side effects.
	onlyRuns := r.To != "" || h.isTarget() && r.Against == ""
	compares = !r.Written && (r.Diff || !onlyRuns)
	if compares {
		r.Against = cmp.Or(r.Against, f.Current)
	}
	var problem string
	switch {
	case r.Written && (r.Connector == "" || r.To+r.Against != ""):
		problem = "--written compares with a connector's records: it needs --connector, and cannot be combined with " +
			"--to and --against"
	case r.Topic == "":
		problem = "name the input topic: --topic"
	case h != nil && strings.Contains(r.Topic, ","):
		problem = fmt.Sprintf("connector %s reads several topics (%s): choose one with --topic", h.Name, r.Topic)
	case r.To == r.Topic:
		problem = "--to is the input topic: the command would read its own results"
	case compares && r.Against == r.Version:
		problem = fmt.Sprintf("the command would compare version %s with itself: set another version with --against, "+
			"or a topic with --to", r.Version)
	default:
		return compares, nil
	}
	return false, fault.New(fault.Invalid, "%s", problem)
}

// Span returns the first offset and the end offset of each partition that the request reads.
func (r *Request) Span(ctx context.Context, a *kafka.Admin) (from, end map[kafka.TopicPartition]int64, err error) {
	first, err := a.ListOffsets(ctx, r.Topic, kafka.Earliest)
	if err == nil {
		end, err = a.CommittedEnds(ctx, r.Topic)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("topic %s: %w", r.Topic, err)
	}
	if r.From == "" {
		return first, end, nil
	}
	if n, err := strconv.ParseInt(r.From, 10, 64); err == nil {
		for tp, at := range first {
			first[tp] = max(at, n)
		}
		return first, end, nil
	}
	at, err := time.Parse(time.RFC3339, r.From)
	if ago, bad := time.ParseDuration(r.From); bad == nil {
		at, err = time.Now().Add(-ago), nil
	}
	if err != nil {
		return nil, nil, fault.New(fault.Invalid, "--from %q is not an offset, a time such as 2026-01-31T12:00:00Z, or an age such as 2h", r.From)
	}
	if from, err = a.ListOffsets(ctx, r.Topic, at.UnixMilli()); err != nil {
		return nil, nil, fmt.Errorf("topic %s: %w", r.Topic, err)
	}
	for tp, n := range from {
		if n < 0 { // nothing is as young
			from[tp] = end[tp]
		}
	}
	return from, end, nil
}

func versionOf(f *api.Function, version string) (*clusterv1.FunctionVersion, error) {
	var have []string
	for _, v := range f.Versions {
		if v.Version == version {
			out := &clusterv1.FunctionVersion{Version: v.Version, Digest: v.Digest, Settings: v.Settings}
			if v.Code != nil {
				out.Code = &clusterv1.FunctionCode{Digest: v.Code.Digest, Size: v.Code.Size, File: v.Code.File}
			}
			return out, nil
		}
		have = append(have, v.Version)
	}
	return nil, fault.New(fault.NotFound, "function %s has no version %s; it has %s",
		f.Name, version, strings.Join(have, ", "))
}

// player runs records through the versions, a batch at a time.
type player struct {
	*Request
	now, then pipe.Function // then is nil when nothing is compared
	producer  *kafka.Producer
	batch     []kafka.Fetched
	out       *Result
	// input is nil without a connector. firstRow is the offset before which it gets only table events.
	input    *worker.FunctionInput
	firstRow int64
}

// placeInStream returns the start in a pipeline's topic. It is before the wanted one, because the steps
// need the earlier table events: a rename may hide a column from a mask.
func (p *player) placeInStream(ctx context.Context, c *api.Client, stream *rewind.Stream, h *host, wanted int64,
) (_ int64, err error) {
	p.firstRow, err = stream.TransactionStart(ctx, wanted)
	if err != nil {
		return 0, err
	}
	if h.Config[connectors.StreamTopicKey] != "" {
		p.out.Note = "The function runs inside the source, so Kafka has only its results, and these are the input here."
	}
	if !h.isTarget() {
		return stream.First, nil
	}
	first, since, err := h.firstOffset(ctx, c, p.Topic)
	if first > p.firstRow {
		p.out.Note = "Changes before " + since + " are left out; millrace pipeline replay --dry-run says why."
	}
	return first, err
}

func (p *player) take(ctx context.Context, m kafka.Fetched) error {
	if m.Offset < p.firstRow && !tableevent.Is(&m) {
		return nil
	}
	if p.batch = append(p.batch, m); len(p.batch) < rerunBatch {
		return nil
	}
	return p.flush(ctx)
}

func (p *player) flush(ctx context.Context) (err error) {
	in := p.batch
	p.batch = nil
	if p.input != nil {
		if in, err = p.input.Prepare(ctx, in, p.noteFailure); err != nil {
			return fmt.Errorf("a step before the function fails: %w", err)
		}
	}
	in = slices.DeleteFunc(in, func(m kafka.Fetched) bool { return tableevent.Is(&m) })
	if len(in) == 0 {
		return nil
	}
	got, err := pipe.ApplyToRows(ctx, p.now, in)
	if err != nil {
		return fmt.Errorf("version %s: %w", p.Version, err)
	}
	p.count(in, got)
	var msgs []kafka.Message
	for i := range in {
		for _, m := range pipe.Made(&in[i], &got[i]) {
			m.Topic, m.Partition, m.Headers = p.To, -1, tableevent.Without(m.Headers, tableevent.StreamHeader)
			msgs = append(msgs, m)
		}
	}
	if p.then != nil {
		then, err := pipe.ApplyToRows(ctx, p.then, in)
		if err != nil {
			return fmt.Errorf("version %s: %w", p.Against, err)
		}
		p.compare(in, then, got)
	}
	if p.producer == nil {
		return nil
	}
	if err := p.producer.Send(ctx, msgs); err != nil {
		return err
	}
	p.out.Written += len(msgs)
	return p.producer.Commit(ctx)
}

// count notes what became of records.
func (p *player) count(in []kafka.Fetched, got []pipe.Outcome) {
	p.out.Records += len(in)
	for i := range in {
		switch o := &got[i]; o.Action {
		case pipe.Drop:
			p.out.Dropped++
		case pipe.Fail:
			p.noteFailure(&in[i], o.Reason)
		case pipe.Keep, pipe.Replace:
		}
	}
}

func (p *player) noteFailure(m *kafka.Fetched, reason string) {
	p.out.Failed++
	if len(p.out.Failures) < p.Samples {
		p.out.Failures = append(p.out.Failures, fmt.Sprintf("%s-%d@%d: %s", m.Topic, m.Partition, m.Offset, reason))
	}
}

func (p *player) compare(in []kafka.Fetched, then, now []pipe.Outcome) {
	for i := range in {
		p.differs(&in[i], pipe.Compare(&in[i], &then[i], &now[i]))
	}
}

// differs notes in what a record differs.
func (p *player) differs(m *kafka.Fetched, found []pipe.Difference) {
	if len(found) > 0 {
		p.out.Different++
	}
	for _, d := range found {
		p.out.Fields[d.Field]++
		if len(p.out.Samples) < p.Samples {
			p.out.Samples = append(p.out.Samples, api.ShadowSample{
				Topic: m.Topic, Partition: m.Partition, Offset: m.Offset, Field: d.Field, Current: d.A, Shadow: d.B,
			})
		}
	}
}
