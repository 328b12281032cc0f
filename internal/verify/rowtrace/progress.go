package rowtrace

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/trace"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// reader has the progress of one route with the row's table.
type reader struct {
	trace.Target
	row   *row
	route stored.TargetRoute
	// note is the sink's note of the table.
	note parked.SinkTable
}

// readProgress reads the facts of a target. A sink stores a hold before its offset, so the offset is
// read first.
func (r *row) readProgress(ctx context.Context, route stored.TargetRoute) (*reader, error) {
	rd := &reader{
		row: r, route: route,
		Name: route.Target, Origins: route.Origins, EditedMS: route.EditedMS,
		Excludes: !r.Pipeline.Gets(r.Pipeline.End(route.Target), r.Table),
	}
	if rd.Excludes {
		return rd, nil
	}
	rd.readStatus()
	var steps []definition.Step
	for i, hop := range route.Hops[1:] {
		stage, err := rd.readStage(ctx, hop, route.Hops[i].Topic())
		if err != nil {
			return nil, fmt.Errorf("cannot read the progress of target %s: %w", route.Target, err)
		}
		rd.Stages, steps = append(rd.Stages, stage), append(steps, hop.Steps...)
	}
	if r.present != nil && route.Origins == nil {
		rd.RowSteps, _ = r.Steps.Follow(ctx, steps, r.Table, *r.present)
	}
	return rd, nil
}

func (rd *reader) readStatus() {
	status, table := rd.row.order.Status, rd.row.Table
	for _, t := range status.Tables {
		if t.Source == rd.route.Source && t.Target == rd.Name && t.Table == table {
			rd.IsLoading = t.State == api.TableLoading
			if t.State == api.TableDegraded && rd.Origins == nil {
				rd.Problem = t.Cause
			}
		}
	}
	for _, incident := range status.Incidents {
		const listedMax = 10 // an incident names no further tables
		hasTable := slices.Contains(incident.Tables, table) || len(incident.Tables) == 0 || len(incident.Tables) >= listedMax
		isOnRoute := incident.Part == rd.Name || incident.Part == rd.route.Source
		if incident.Code == api.IncidentSkip && hasTable && isOnRoute {
			rd.SkippedMS = max(rd.SkippedMS, incident.BeganUnixMS, incident.EndedUnixMS)
		}
	}
}

func (rd *reader) readStage(ctx context.Context, hop stored.Hop, topic string) (trace.Stage, error) {
	r := rd.row
	s := trace.Stage{
		Name: "the target", IsPaused: hop.IsPaused, Trouble: troubleOf(r.order.Status, hop.Part), Doubt: doubtOf(hop),
	}
	isSender := hop.Name == rd.route.Hops[len(rd.route.Hops)-1].Name
	if !isSender && len(hop.Steps) > 0 {
		s.Name = hop.Steps[0].Label
	}
	s.Joined = rd.route.Feed.Joined[topic]
	for _, d := range r.order.Deliveries[hop.Name] {
		if d.Topic == topic && (d.Table == r.Table || d.Transaction != "") {
			s.Deliveries = append(s.Deliveries, d)
		}
	}
	offsets, err := r.admin.GroupOffsets(ctx, r.admin.Names().Group(hop.Name, hop.Config[config.GroupOverride]))
	if err != nil {
		return s, err
	}
	s.Passed = offsets[kafka.TopicPartition{Topic: topic}]
	if hop.Role != api.RoleTarget {
		s.Waits, err = r.readQueues(ctx, hop, true)
		return s, err
	}
	notes, err := kafka.ReadNotes(ctx, r.Kafka, r.admin, r.OffsetsTopic, hop.Name)
	rd.readNotes(&s, hop, topic, notes)
	return s, err
}

// doubtOf says why a connector may have left out a change that it has passed, or returns "".
func doubtOf(hop stored.Hop) string {
	if strings.EqualFold(hop.Config["errors.tolerance"], "all") {
		return "errors.tolerance lets it drop a failed one"
	}
	if plugin, ok := connectors.Lookup(hop.Config[config.ConnectorClass]); ok && hop.Role == api.RoleTarget {
		if task, ok := pairing.TaskOf(plugin).(connectors.Omitter); ok && task.MayOmit(hop.Config) {
			return "its settings can leave out a message, and its recent deliveries do not list this one"
		}
	}
	return ""
}

// readNotes adds a sink's hold and parked keys.
func (rd *reader) readNotes(s *trace.Stage, hop stored.Hop, topic string, notes map[string]json.RawMessage) {
	r := rd.row
	rd.note = parked.ReadSinkTable(notes, topic, r.Table)
	s.IsTablePaused = rd.Origins == nil && slices.Contains(r.Pipeline.Spec.Paused, r.Table)
	if isLate := hop.Config[config.StreamLate] != ""; isLate && rd.Origins == nil {
		s.Joined = rd.note.Joined
	} else if isLate {
		s.Described = rd.note.Joined
	}
	s.Transactions = r.failedTransactions(hop, notes)
	if h := rd.note.OpenHold(); h != nil {
		s.Hold = &trace.Hold{
			Cause: h.Cause, Row: h.Row, IsStep: contracts.WaitsForStep(h.Code), IsBusy: h.Busy,
			Next: h.Next, Failed: h.Failed, Settled: map[trace.Place]bool{},
		}
		for _, p := range h.SettledRows() {
			s.Hold.Settled[trace.Place{Offset: p.Offset, Row: int(p.Row)}] = true
		}
	}
	for _, k := range parked.KeysOfSink(notes, topic, r.Table) {
		w := trace.Wait{Cause: k.Cause, Row: k.Row, IsBusy: k.Busy}
		for _, c := range k.Changes {
			w.Changes = append(w.Changes, trace.Place{Offset: c.Offset, Row: int(c.Row)})
		}
		s.Waits = append(s.Waits, w)
	}
}

// failedTransactions reads a sink's note of them, which is outdated unless the sink reports a problem.
func (r *row) failedTransactions(hop stored.Hop, notes map[string]json.RawMessage) (all []trace.FailedTransaction) {
	if !slices.ContainsFunc(r.order.Status.Problems, func(p api.PipelineProblem) bool {
		return p.Part == hop.Part && connectors.Code(p.Code) == connectors.CodeStepFails
	}) {
		return nil
	}
	for _, q := range parked.TransactionsOfSink(notes) {
		isParked := q.Key != ""
		all = append(all, trace.FailedTransaction{
			ID: q.Row, Cause: q.Cause, TimeMS: q.SinceMS, IsBusy: q.Busy,
			HoldsTable: !isParked && slices.Contains(q.Tables, r.Table),
		})
	}
	return all
}

// readQueues returns the queues of a source's or step's failed and slow changes that may have the row.
func (r *row) readQueues(ctx context.Context, hop stored.Hop, withChanges bool) ([]trace.Wait, error) {
	if hop.Config[config.ParkSecret] == "" {
		return nil, nil
	}
	log := parked.NewLog(hop.Topic(), hop.Config[config.ParkSecret])
	if err := log.Load(ctx, r.Kafka, r.admin); err != nil {
		return nil, err
	}
	var waits []trace.Wait
	indexes := map[parked.QueueID]int{}
	for _, q := range log.Queues() {
		hasTable := q.Table == r.Table || slices.Contains(q.Shared, r.Table) || slices.Contains(q.Renamed, r.Table)
		if !hasTable {
			continue
		}
		w := trace.Wait{IsTable: q.Key == "", IsStep: true, IsBusy: q.Busy}
		if cmp.Or(q.FailedTable, q.Table) == r.Table {
			w.Row = q.Row
			if hop.Role == api.RoleSource && r.hasFailedIn(q, hop.Config[config.ParkSecret]) {
				w.Row = r.Key
			}
		}
		if q.Cause != "" {
			w.Cause = describeQueue(hop, q)
		}
		indexes[q.QueueID], waits = len(waits), append(waits, w)
	}
	if len(waits) == 0 || !withChanges {
		return waits, nil
	}
	return waits, kafka.ReadToEnd(ctx, r.Kafka, r.admin, log.Topic, nil, func(m kafka.Fetched) error {
		m.Value = nil // the places are in the header
		e, err := log.Decode(&m)
		if err != nil || e.Message == nil {
			return err
		}
		if at, isWanted := indexes[e.Queue]; isWanted && e.Number > log.Get(e.Queue).Done {
			place := trace.Place{Offset: e.Message.Offset, Row: e.Message.Part}
			if waits[at].IsTable {
				place.Row = trace.AllRows
			}
			waits[at].Changes = append(waits[at].Changes, place)
		}
		return nil
	})
}

func describeQueue(hop stored.Hop, q *parked.Queue) string {
	step := cmp.Or(strings.Replace(q.Step, "step", "step ", 1), "the function")
	if q.Step == "" && len(hop.Steps) > 0 { // a connector's only step has no alias
		step = hop.Steps[0].Label
	}
	if q.Busy {
		return step + " asks for a retry: " + q.Cause
	}
	return fmt.Sprintf("%s fails on %s: %s", step, cmp.Or(q.Row, "the table"), q.Cause)
}

// sightings follows a change of the first topic through the later ones.
func (rd *reader) sightings(ctx context.Context, s *search, at *findings, index int) (seen []trace.Sighting) {
	for i, hop := range rd.route.Hops[1:] {
		c := at.changes[index]
		seen = append(seen, rd.sight(hop, &c))
		if !rd.Excludes && i+2 < len(rd.route.Hops) {
			next := s.topic(ctx, hop.Topic())
			if result := next.resultOf(at, index); result >= 0 {
				at, index = next, result
				continue
			}
		}
		if !rd.Excludes {
			seen[i].Steps = rd.runSteps(ctx, hop, c.message, seen[i].Origin)
		}
		break
	}
	return seen
}

func (rd *reader) sight(hop stored.Hop, c *found) trace.Sighting {
	place := trace.Place{Offset: c.Offset, Row: c.index}
	s := trace.Sighting{
		Place: place, Key: c.key, Origin: c.Origin, TimeMS: c.AtUnixMS,
		Transaction: tableevent.TransactionOf(c.message.Headers),
	}
	if hop.Role != api.RoleTarget || c.Origin == tableevent.OriginLog {
		return s
	}
	s.IsForOthers = rd.note.IsForeign(c.Offset)
	if sinks, ok := tableevent.Value(c.message.Headers, connectors.ForHeader); ok {
		s.IsForOthers = len(sinks) > 0 && !slices.Contains(strings.Split(string(sinks), ","), hop.Name)
	}
	// The first reload of a sink that has joined later is its load.
	if hop.Config[config.StreamLate] != "" && (rd.note.Loaded == 0 || c.Offset < rd.note.Loaded) {
		s.Origin = tableevent.OriginLoad
	}
	return s
}

func (rd *reader) runSteps(ctx context.Context, hop stored.Hop, m kafka.Fetched, origin string) trace.Passage {
	r := rd.row
	if _, isJSON := r.formats(); !isJSON {
		if at := slices.IndexFunc(hop.Steps, func(s definition.Step) bool { return s.Applies(r.Table) }); at >= 0 {
			return trace.Passage{Result: trace.NotRun, Step: hop.Steps[at].Label, Why: "its messages need a schema registry"}
		}
	}
	m = tableevent.Unwrap(m)
	in := api.NodeMessage{Topic: m.Topic, Offset: m.Offset, TimestampMS: m.TimestampMS, Key: m.Key, Value: m.Value}
	for _, h := range m.Headers {
		in.Headers = append(in.Headers, api.NodeHeader{Key: h.Key, Value: h.Value})
	}
	in.Headers = append(in.Headers, api.NodeHeader{Key: tableevent.OriginHeader, Value: []byte(origin)})
	passage, _ := r.Steps.Follow(ctx, hop.Steps, r.Table, in)
	return passage
}
