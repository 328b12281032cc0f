// Package bottleneck finds the stage that limits a pipeline during a backlog, and estimates the end of
// the backlog. It is pure.
//
// Each task sums up its waits and its backlog with a History. The leader passes these reports to Find.
// A backlog builds up before the slowest connector of a route, and that connector's largest wait names
// the stage. A paced load builds up no backlog, so its source reports the slow reader.
package bottleneck

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api"
)

// smallestLag is the lag, and the amount of work, from which on a task has a backlog.
const smallestLag = 2 * time.Second

// Connector is a member of a pipeline with its reports.
type Connector struct {
	// Role is api.RoleSource, api.RoleStep or api.RoleTarget. Part names its source or target.
	Name, Role, Part string
	// IsFunction means that the target is a function, whose calls the sink counts as a step.
	IsFunction bool
	Tasks      []api.TaskProgress
}

// Route leads from a source to a target.
type Route struct {
	// Connectors has the source, the connectors of steps, and the sink.
	Connectors []Connector
	// IsLoading means that the target waits for a load or reload from this source.
	IsLoading bool
	// RowsLeft estimates the rest of a first load, and is 0 if that is unknown.
	RowsRead, RowsLeft int64
}

// Find returns the backlog of one target, or nil if it has none. routes lead to that target, and all has
// the connectors of the pipeline. The result has no Message yet.
func Find(routes []Route, all []Connector) *api.PipelineBacklog {
	var worst *api.PipelineBacklog
	for _, r := range routes {
		b := r.loadBacklog(all)
		// Loaded rows in Kafka look like a backlog of changes at the same limit.
		if changes := r.changeBacklog(); b == nil || changes != nil && changes.Limit != b.Limit && isWorse(changes, b) {
			b = changes
		}
		if b != nil && (worst == nil || isWorse(b, worst)) {
			b.Target, worst = r.Connectors[len(r.Connectors)-1].Part, b
		}
	}
	return worst
}

// trendOrder lists the trends from the best to the worst.
var trendOrder = []api.Trend{api.TrendCatchingUp, api.TrendUnknown, api.TrendFallingBehind, api.TrendStalled}

func isWorse(a, b *api.PipelineBacklog) bool {
	byTrend := cmp.Compare(slices.Index(trendOrder, a.Trend), slices.Index(trendOrder, b.Trend))
	return cmp.Or(byTrend, cmp.Compare(a.CatchUpMS, b.CatchUpMS)) > 0
}

// changeBacklog returns the backlog of the route's last connector that has one.
func (r Route) changeBacklog() (found *api.PipelineBacklog) {
	for _, c := range r.Connectors {
		own := c.backlog()
		if own == nil {
			continue
		}
		if found != nil && own.Trend != api.TrendStalled {
			own.Trend, own.CatchUpMS = behind(found, own)
		}
		found = own
	}
	return found
}

// behind returns the trend of a connector whose input comes from another one with a backlog. Its own
// backlog may grow only until the earlier one has caught up.
func behind(earlier, own *api.PipelineBacklog) (api.Trend, int64) {
	switch {
	case earlier.Trend != api.TrendCatchingUp:
		return earlier.Trend, 0
	case own.Trend != api.TrendCatchingUp:
		return api.TrendUnknown, 0
	}
	return api.TrendCatchingUp, max(earlier.CatchUpMS, own.CatchUpMS)
}

// backlog returns the worst backlog of the connector's tasks, or nil.
func (c Connector) backlog() (worst *api.PipelineBacklog) {
	for _, t := range c.Tasks {
		if b := c.taskBacklog(t); b != nil && (worst == nil || isWorse(b, worst)) {
			worst = b
		}
	}
	return worst
}

func (c Connector) taskBacklog(t api.TaskProgress) *api.PipelineBacklog {
	w := t.Recent
	if t.State != "RUNNING" {
		// A source that does not run cannot measure its backlog. The problems name it.
		if c.Role == api.RoleSource || t.LagRecords <= 0 || t.LagMS < smallestLag.Milliseconds() {
			return nil
		}
		return &api.PipelineBacklog{Limit: c.ownLimit(), Part: c.Part, Trend: api.TrendStalled}
	}
	if w == nil || !isBehind(w) {
		return nil
	}
	work := *w
	if c.Role == api.RoleSource && work.ReadLagMS < work.LagMS/2 { // the changes have aged after their read
		work = heldUp(work)
	}
	b := c.limit(work)
	if w.BacklogUnit == api.UnitQueued {
		b.Limit, b.RateLimited = api.LimitStep, false
	}
	switch {
	case t.Stalled != nil:
		b.Trend = api.TrendStalled
	case w.TrendMS < shortestTrend.Milliseconds():
		b.Trend = api.TrendUnknown
	case w.BacklogChange < 0:
		b.Trend = api.TrendCatchingUp
		b.CatchUpMS = max(1, int64(float64(w.Backlog)*float64(w.TrendMS)/float64(-w.BacklogChange)))
	case w.BacklogChange > 0:
		b.Trend = api.TrendFallingBehind
	default: // one long batch
		b.Trend = api.TrendUnknown
	}
	return b
}

// isBehind reports whether a task has a backlog of its own. The changes that a sink gets from a lagging
// source are old too, but few of them wait for the sink.
func isBehind(w *api.RecentWork) bool {
	if w.LagMS < smallestLag.Milliseconds() || w.Backlog <= 0 {
		return false
	}
	return w.BacklogUnit != api.UnitRecords || w.Backlog*w.SpanMS >= int64(w.RecordsIn)*smallestLag.Milliseconds()
}

func (c Connector) ownLimit() api.Limit {
	switch c.Role {
	case api.RoleSource:
		return api.LimitSource
	case api.RoleStep:
		return api.LimitStep
	}
	return api.LimitTarget
}

// heldUp returns the work of a source whose rows wait inside its task. It polls beside its commits, so
// its time without a step is really Kafka's.
func heldUp(w api.RecentWork) api.RecentWork {
	w.KafkaMS, w.SourceMS = w.KafkaMS+w.SourceMS, 0
	return w
}

// limit returns the stage for which a task has waited longest.
func (c Connector) limit(w api.RecentWork) *api.PipelineBacklog {
	own, step := w.SourceMS+w.TargetMS, w.StepMS
	if c.IsFunction || c.Role == api.RoleStep {
		own, step = own+step, 0
	}
	b := &api.PipelineBacklog{Limit: c.ownLimit(), Part: c.Part}
	switch max(own, step, w.KafkaMS, w.RateLimitMS) {
	case own:
	case step:
		b.Limit = api.LimitStep
	case w.KafkaMS:
		b.Limit = api.LimitKafka
	default:
		b.RateLimited = true
	}
	return b
}

// recent returns the work of the connector's busiest task. Other tasks may serve other sources, or only
// help with a load.
func (c Connector) recent() (busiest api.RecentWork) {
	work := func(w api.RecentWork) int64 { return w.SourceMS + w.StepMS + w.TargetMS + w.RateLimitMS }
	for _, t := range c.Tasks {
		if t.Recent != nil && work(*t.Recent) >= work(busiest) {
			busiest = *t.Recent
		}
	}
	return busiest
}

// loadBacklog returns the backlog of the route's load, or nil.
func (r Route) loadBacklog(all []Connector) *api.PipelineBacklog {
	source, sink := r.Connectors[0], r.Connectors[len(r.Connectors)-1]
	if len(source.Tasks) == 0 || source.Tasks[0].State != "RUNNING" {
		return nil
	}
	wait, work := source.Tasks[0].LoadWait, source.recent()
	if !r.IsLoading && (wait == nil || wait.Sink != sink.Name) {
		return nil
	}
	var b *api.PipelineBacklog
	switch queued := r.changeBacklog(); {
	case wait == nil && queued != nil: // the rows wait in Kafka, or queue for a step
		b = queued
	case wait == nil || wait.Reading:
		b = source.limit(work)
	case wait.Stalled:
		b = &api.PipelineBacklog{
			Limit: named(all, wait.Reader).ownLimit(), Part: named(all, wait.Sink).Part, Trend: api.TrendStalled,
			LoadLeadBytes: wait.LeadBytes, LoadLeadFull: wait.Full,
		}
	case wait.Reader == "":
		b = source.limit(heldUp(work))
	default:
		reader := named(all, wait.Reader)
		b = reader.limit(reader.recent())
	}
	b.Loading = true
	switch rate := source.rowsPerMS(); {
	case b.Trend == api.TrendStalled || b.Trend == api.TrendCatchingUp && work.RecordsIn == 0:
	case b.Trend == "" && r.canEstimate(rate):
		b.Trend, b.CatchUpMS = api.TrendCatchingUp, max(1, int64(float64(r.RowsLeft)/rate))
	default: // also if the source still reads faster than the limit allows
		b.Trend, b.CatchUpMS = api.TrendUnknown, 0
	}
	return b
}

// canEstimate reports whether the present rate predicts the load's end. A load starts slowly, so it
// must be older than the time over which that rate was measured.
func (r Route) canEstimate(rowsPerMS float64) bool {
	const spansMin = 1.5
	// Fewer than rowsMin rows in trendSpan are probably changes, not a load.
	const rowsMin = 100
	isLoad := rowsPerMS*float64(trendSpan.Milliseconds()) >= rowsMin
	isSteady := float64(r.RowsRead) >= spansMin*rowsPerMS*float64(workSpan.Milliseconds())
	return isSteady && r.RowsLeft > 0 && isLoad
}

func named(all []Connector, name string) Connector {
	if at := slices.IndexFunc(all, func(c Connector) bool { return c.Name == name }); at >= 0 {
		return all[at]
	}
	return Connector{}
}

// rowsPerMS returns the rate of all tasks of a source, or 0 if it is not known yet. A paced load
// reads in bursts, and its recent rate drops between them. So the larger of the short and the long
// mean counts.
func (c Connector) rowsPerMS() (rate float64) {
	for _, t := range c.Tasks {
		if w := t.Recent; w != nil && w.SpanMS >= shortestTrend.Milliseconds() {
			rate += max(float64(w.RecordsIn)/float64(w.SpanMS), w.RecordsPerSecond/1000)
		}
	}
	return rate
}
