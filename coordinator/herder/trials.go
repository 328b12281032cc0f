package herder

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/browse"
	"github.com/millrace/millrace/internal/kafka/dlq"
)

// Limits of a trial (I8).
const (
	trialRecords    = 100
	trialRecordsMax = 2000
	trialSamples    = 20
	trialSamplesMax = 200
	trialBytes      = 8 << 20
)

// TryOn runs a trial on one of the workers, the first of which suits best.
type TryOn func(ctx context.Context, workers []string, in *api.NodeTrial) (worker string, out *api.NodeTried, err error)

// TrialRunner tries functions and steps on workers, outside of any task.
type TrialRunner struct {
	cluster  clusterView
	kafka    *kafkaAccess
	topics   *TopicReader
	function func(name string) (*api.Function, error)
	outside  *OutsideUsage
}

// Trial runs records of a topic through a function, a mapping or a connector's config, and writes nothing.
func (tn *TrialRunner) Trial(ctx context.Context, in api.Trial, on TryOn) (*api.TrialResult, error) {
	if in.Samples == 0 {
		in.Samples = trialSamples
	}
	if in.Limit == 0 {
		in.Limit = trialRecords
	}
	if in.Limit < 1 || in.Limit > trialRecordsMax || in.Samples < 1 || in.Samples > trialSamplesMax {
		return nil, fault.New(fault.Invalid, "limit must be from 1 to %d, and samples from 1 to %d", trialRecordsMax,
			trialSamplesMax)
	}
	if in.Topic == "" {
		return nil, fault.New(fault.Invalid, "topic is missing: name the topic whose records the trial uses")
	}
	request := &api.NodeTrial{Samples: in.Samples}
	var workers []string
	for _, run := range []*api.TrialRun{&in.Run, in.Against} {
		if run == nil {
			continue
		}
		r, best, err := tn.run(run)
		if err != nil {
			return nil, err
		}
		request.Runs, workers = append(request.Runs, *r), append(workers, best...)
	}
	page, view, err := tn.trialRecords(ctx, in)
	if err != nil {
		return nil, err
	}
	out := &api.TrialResult{
		Fields: []api.FieldCount{}, Samples: []api.TrialSample{}, Next: page.next,
		ReachedUnixMS: page.ReachedMS, Records: len(page.Records),
	}
	if len(page.Records) == 0 {
		if in.Against != nil {
			out.Against = &api.TrialCounts{}
		}
		return out, nil
	}
	for i := range page.Records {
		page.Records[i] = original(page.Records[i])
		request.Records = append(request.Records, message(&page.Records[i]))
	}
	var tried *api.NodeTried
	if out.Worker, tried, err = on(ctx, tn.workersFor(workers), request); err != nil {
		return nil, err
	}
	if len(tried.Counts) != len(request.Runs) || len(tried.Usage) != len(request.Runs) {
		return nil, fault.New(fault.Internal, "worker %s returned %d results for %d runs", out.Worker, len(tried.Counts),
			len(request.Runs))
	}
	for i := range request.Runs {
		tn.outside.Add(&request.Runs[i], api.PurposeTrials, tried.Usage[i])
	}
	out.Run, out.Different = tried.Counts[0], tried.Different
	if len(tried.Counts) > 1 {
		out.Against = &tried.Counts[1]
	}
	for field, n := range tried.Fields {
		out.Fields = append(out.Fields, api.FieldCount{Field: field, Records: n})
	}
	slices.SortFunc(out.Fields, func(a, b api.FieldCount) int {
		return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(a.Field, b.Field))
	})
	for _, s := range tried.Samples {
		if s.Index < 0 || s.Index >= len(page.Records) || len(s.Outcomes) != len(request.Runs) {
			continue
		}
		x := api.TrialSample{
			Input: view.View(&page.Records[s.Index]), Run: outcomeOf(view, s.Outcomes[0]),
			Different: orEmpty(s.Different),
		}
		if len(s.Outcomes) > 1 {
			against := outcomeOf(view, s.Outcomes[1])
			x.Against = &against
		}
		out.Samples = append(out.Samples, x)
	}
	return out, nil
}

// trialPage is a page of records, with the cursor of the next one.
type trialPage struct {
	*browse.Page
	next string
}

// trialRecords reads what is to be tried.
func (tn *TrialRunner) trialRecords(ctx context.Context, in api.Trial) (trialPage, *browse.Viewer, error) {
	r, err := tn.kafka.readingOf(tn.cluster.wired(), in.Topic, "")
	if err != nil {
		return trialPage{}, nil, err
	}
	view, err := browse.NewViewer(r.convert)
	if err != nil {
		return trialPage{}, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, pageTime)
	defer cancel()
	leave, err := tn.topics.enter(ctx)
	if err != nil {
		return trialPage{}, nil, err
	}
	defer leave()
	a, err := kafka.NewAdmin(ctx, r.kafka)
	if err != nil {
		return trialPage{}, nil, err
	}
	defer a.Close()
	query := api.RecordsQuery{Partition: in.Partition, From: in.From, Key: in.Key, Cause: in.Cause, Cursor: in.Cursor}
	q, err := queryOf(ctx, a, in.Topic, query)
	if err != nil {
		return trialPage{}, nil, err
	}
	q.Limit, q.Bytes, q.Match = in.Limit, trialBytes, matching(view, query)
	page, err := browse.Read(ctx, r.kafka, a, q)
	if err != nil {
		return trialPage{}, nil, err
	}
	return trialPage{page, cursor{q.Forward, page.Next}.String()}, view, nil
}

// run finds out what a run stands for, and which workers have run it.
func (tn *TrialRunner) run(in *api.TrialRun) (out *api.NodeRun, workers []string, err error) {
	out = &api.NodeRun{
		Name:   cmp.Or(in.Function, in.Connector, "mapping"),
		Config: map[string]string{config.ConnectorClass: transformClass},
	}
	if in.Connector != "" {
		c, err := tn.cluster.connector(in.Connector)
		if err != nil {
			return nil, nil, err
		}
		out.Config = maps.Clone(c.Config)
		for _, u := range tn.cluster.units(c) {
			workers = append(workers, u.worker)
		}
	}
	for k, v := range in.Changes {
		if out.Config[k] = v; v == "" {
			delete(out.Config, k)
		}
	}
	if in.Mapping != "" {
		if in.Function != "" {
			return nil, nil, fault.New(fault.Invalid, "A run must not have both a function and a mapping")
		}
		maps.DeleteFunc(out.Config, func(k, _ string) bool { return strings.HasPrefix(k, functionPrefix) })
		out.Config["transform.mapping"] = in.Mapping
		return out, workers, nil
	}
	name := in.Function
	if name == "" {
		name, _ = state.FunctionOf(out.Config)
	}
	if name == "" {
		if in.Connector == "" {
			return nil, nil, fault.New(fault.Invalid, "A run needs a function, a mapping or a connector")
		}
		return out, workers, nil
	}
	f, err := tn.function(name)
	if err != nil {
		return nil, nil, err
	}
	version := cmp.Or(in.Version, f.Current)
	i := slices.IndexFunc(f.Versions, func(v api.DeployedVersion) bool { return v.Version == version })
	if i < 0 {
		return nil, nil, fault.New(fault.NotFound, "Function %s has no version %s", name, version)
	}
	out.Name, out.Function = name+" "+version, &f.Versions[i]
	if p, ok := connectors.Lookup(out.Config[config.ConnectorClass]); in.Function != "" && ok &&
		p.Kind != connectors.KindTransform {
		out.Config = map[string]string{config.ConnectorClass: transformClass} // the function alone
	}
	for _, t := range f.Tasks {
		workers = append(workers, t.Worker)
	}
	return out, workers, nil
}

// functionOfRun returns the name of the deployed function in a result of run.
func functionOfRun(run *api.NodeRun) string {
	return strings.TrimSuffix(run.Name, " "+run.Function.Version)
}

// workersFor lists the workers that are there: first those that are asked for.
func (tn *TrialRunner) workersFor(first []string) (out []string) {
	i := tn.cluster.Info()
	for _, n := range i.GetNodes() {
		if n.Worker && tn.cluster.WorkerAlive(n.Id) {
			out = append(out, n.Id)
		}
	}
	slices.SortStableFunc(out, func(a, b string) int {
		return cmp.Compare(btoi(slices.Contains(first, b)), btoi(slices.Contains(first, a)))
	})
	return out
}

// original makes of a dead letter the record that it was.
func original(m kafka.Fetched) kafka.Fetched {
	l := dlq.Of(m)
	if !l.Told || l.OriginOffset < 0 {
		return m
	}
	m.Topic, m.Partition, m.Offset = l.Origin, l.OriginPartition, l.OriginOffset
	m.Headers = slices.DeleteFunc(slices.Clone(m.Headers),
		func(h kafka.Header) bool { return strings.HasPrefix(h.Key, dlq.Prefix) })
	return m
}

func message(m *kafka.Fetched) api.NodeMessage {
	out := api.NodeMessage{
		Topic: m.Topic, Partition: m.Partition, Offset: m.Offset, TimestampMS: m.TimestampMS,
		Key: m.Key, Value: m.Value,
	}
	for _, x := range m.Headers {
		out.Headers = append(out.Headers, api.NodeHeader(x))
	}
	return out
}

func outcomeOf(view *browse.Viewer, o api.NodeOutcome) api.TrialOutcome {
	out := api.TrialOutcome{Action: o.Action, Reason: o.Reason, Records: []api.TopicRecord{}}
	for i := range o.Messages {
		m := &o.Messages[i]
		f := kafka.Fetched{Topic: m.Topic, TimestampMS: m.TimestampMS, Key: m.Key, Value: m.Value}
		for _, x := range m.Headers {
			f.Headers = append(f.Headers, kafka.Header(x))
		}
		out.Records = append(out.Records, view.View(&f))
	}
	return out
}
