package status

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/bottleneck"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// backlogs returns the backlog of each target that has one.
func (o Observation) backlogs(tables []api.PipelineTable) (backlogs []api.PipelineBacklog) {
	if o.IsPaused() {
		return nil
	}
	var all []bottleneck.Connector
	for _, m := range o.Members {
		all = append(all, o.reportsOf(m))
	}
	for _, sink := range o.With(api.RoleTarget) {
		var routes []bottleneck.Route
		for _, topic := range sink.Inputs() {
			if chain := o.ChainTo(sink, topic); chain[0].Role == api.RoleSource {
				routes = append(routes, o.backlogRoute(chain, tables))
			}
		}
		if b := bottleneck.Find(routes, all); b != nil && !o.awaitsFix(sink, b) {
			b.Message, b.Fix = describeLimit(b)+" "+describeTrend(b), backlogFix(b)
			backlogs = append(backlogs, *b)
		}
	}
	return backlogs
}

// awaitsFix reports whether a backlog consists of changes that wait behind a failed one. The sink is
// idle then, which looks like a wait for Kafka.
func (o Observation) awaitsFix(sink stored.Member, b *api.PipelineBacklog) bool {
	isIdle := b.Limit == api.LimitKafka && b.Part == sink.Part
	return isIdle && slices.ContainsFunc(o.Reports[sink.Name].Problems, func(p health.Problem) bool {
		return p.Code == connectors.CodeStepFails
	})
}

// awaitsConfirmation reports whether a source does not reload a table until a user answers.
func (o Observation) awaitsConfirmation(source stored.Member, table string) bool {
	return slices.ContainsFunc(o.Reports[source.Name].Problems, func(p health.Problem) bool {
		return p.Code == connectors.CodeReloadUnconfirmed && p.Table == table
	})
}

func (o Observation) reportsOf(m stored.Member) bottleneck.Connector {
	return bottleneck.Connector{
		Name: m.Name, Role: m.Role, Part: m.Part, Tasks: o.Reports[m.Name].Tasks,
		IsFunction: m.Config[definition.TransformsKey+"."+definition.AliasFunction+".type"] != "",
	}
}

func (o Observation) backlogRoute(chain []stored.Member, tables []api.PipelineTable) (r bottleneck.Route) {
	for _, m := range chain {
		r.Connectors = append(r.Connectors, o.reportsOf(m))
	}
	source, sink := chain[0], chain[len(chain)-1]
	// A target may get only some tables, so the one with the most rows shows the source's progress.
	loaded := map[string]int64{}
	for _, t := range tables {
		if t.Source == source.Part {
			loaded[t.Target] += t.RowsLoaded
			isLoading := t.State == api.TableLoading || t.State == api.TableReloading
			if isLoading && t.Target == sink.Part && !o.awaitsConfirmation(source, t.Table) {
				r.IsLoading = true
			}
		}
	}
	if tasks := o.Reports[source.Name].Tasks; len(tasks) > 0 {
		all, _ := strconv.ParseInt(tasks[0].Detail["snapshot_rows_estimated"], 10, 64)
		read, _ := strconv.ParseInt(tasks[0].Detail["snapshot_rows"], 10, 64)
		r.RowsRead = slices.Max(slices.AppendSeq([]int64{read}, maps.Values(loaded)))
		r.RowsLeft = max(0, all-r.RowsRead)
	}
	return r
}

func describeLimit(b *api.PipelineBacklog) string {
	limit := fmt.Sprintf("%s %q", b.Limit, b.Part)
	switch {
	case b.RateLimited:
		limit = fmt.Sprintf("%s of %q", config.MaxRecordsPerSecond, b.Part)
	case b.Limit == api.LimitKafka:
		limit = "Kafka"
	case b.Limit == api.LimitStep:
		limit = "a step"
	case b.Part == string(b.Limit) || b.Limit == api.LimitTarget && b.Part == b.Target:
		limit = "the " + string(b.Limit)
	}
	switch {
	case b.LoadLeadBytes > 0:
		return "The load waits for " + limit + "."
	case b.Loading:
		return "The load is limited by " + limit + "."
	}
	return "The changes are limited by " + limit + "."
}

func describeTrend(b *api.PipelineBacklog) string {
	switch {
	case b.LoadLeadBytes > 0:
		return fmt.Sprintf("It makes no progress, and %s of loaded rows wait for it in Kafka.",
			humanize.IBytes(uint64(b.LoadLeadBytes)))
	case b.Trend == api.TrendStalled:
		return "It makes no progress."
	case b.Trend == api.TrendFallingBehind:
		return "The backlog is growing."
	case b.Trend == api.TrendUnknown:
		return "The remaining time is not known yet."
	case b.Loading:
		return "It will end in " + estimate(b.CatchUpMS) + "."
	}
	return "The backlog will end in " + estimate(b.CatchUpMS) + "."
}

func backlogFix(b *api.PipelineBacklog) string {
	if !b.LoadLeadFull || b.Part == b.Target {
		return ""
	}
	return fmt.Sprintf("Bring target %q back, or remove it from the pipeline. If Kafka has room, you can "+
		"instead raise %s in the source's config.", b.Part, config.LeadBytes)
}

// estimate words a remaining time without false precision.
func estimate(ms int64) string {
	const step, longest = 5 * time.Second, 1000 * 24 * time.Hour
	d := time.Duration(min(ms, longest.Milliseconds())) * time.Millisecond
	return "about " + roughly(max(step, d.Round(step)))
}
