package monitor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// Status returns the state of a pipeline and of its tables.
func (s *Monitor) Status(name string) (*api.PipelineStatus, error) {
	p, err := s.live.Get(name)
	if err != nil {
		return nil, err
	}
	b := s.live.BoardOf(name)
	var sweep []string
	if sup := s.live.Fleet.Get(name); sup != nil {
		sup.Refresh()
		sup.Read(func(copies *control.Pipeline) { sweep = status.SweepNotes(p, copies) })
	}
	shown := s.live.Observe(p).FullStatus(status.LeaderFacts{
		Workers: s.live.Workers(), Functions: s.live.FunctionsOf(p), Warnings: b.AllWarnings(),
		Notes: append(sweep, b.Notes()...),
	})
	if s.Comparisons != nil {
		shown.Comparisons = s.Comparisons(name)
	}
	b.ShowRecentChecks(shown.Tables, p.RecordSources())
	s.showReports(p, shown)
	shown.Incidents, shown.SavedRows = b.Incidents(), s.live.SavedBookOf(name).Show(p)
	for _, f := range s.planner.HeldBack(p) {
		shown.Notes = append(shown.Notes, f.Message+" "+f.Fix)
	}
	return shown, nil
}

// List sums up all pipelines.
func (s *Monitor) List() *api.Pipelines {
	out := &api.Pipelines{Pipelines: []api.PipelineSummary{}}
	for _, p := range s.live.All() {
		status, tables := s.live.Observe(p).Status(), map[[2]string]bool{}
		for _, t := range status.Tables {
			tables[[2]string{t.Source, t.Table}] = true
		}
		out.Pipelines = append(out.Pipelines, api.PipelineSummary{
			Pipeline: *p.Describe(), State: status.State, Tables: len(tables), Problems: len(status.Problems),
			Digest: digest(p, status),
		})
	}
	return out
}

// Actions returns the actions that apply to a pipeline. It leaves Cutover to the package that runs
// cut-overs.
func (s *Monitor) Actions(p *stored.Pipeline) *api.PipelineActions {
	o := s.live.Observe(p)
	out := &api.PipelineActions{Confirm: o.WaitingRepairs(), Incomparable: p.RecordSources()}
	for _, m := range o.With(api.RoleTarget) {
		if !m.AsTarget().Events {
			out.Copies = append(out.Copies, m.Part)
		}
		if _, err := o.ReplayTarget(m.Part); err == nil {
			out.Replay = append(out.Replay, m.Part)
		}
	}
	return out
}

// This file derives problems, table states and notes from the controller's states.

// Findings returns the problems of the copies of a sink connector. It does not call the cluster.
func (s *Monitor) Findings(sink string) (list []health.Problem) {
	name, _, _ := strings.Cut(sink, ".")
	b := s.live.BoardOf(name)
	copies := b.States()
	isRepairing := map[string]bool{} // by source
	for id, c := range copies {
		isRepairing[id.Source] = isRepairing[id.Source] || c.InGap()
	}
	var missed []status.MissedTable
	for _, id := range slices.SortedFunc(maps.Keys(copies), control.ID.Compare) {
		c := copies[id]
		if c.Connectors.Sink != sink {
			continue
		}
		if p, exists := status.ProblemOfCopy(name, id, c); exists {
			list = append(list, p)
		}
		if c.Missed.IsOpen() {
			missed = append(missed, status.MissedTable{
				ID: id, Missed: c.Missed, Replacement: b.ReplacementFor(id), IsRepairing: isRepairing[id.Source],
			})
		}
	}
	list = append(list, status.ProblemsOfMissed(name, missed)...)
	var late []string
	for _, task := range b.Overdue() {
		if task.Connectors.Sink == sink {
			late = append(late, task.ID.Table)
		}
	}
	if len(late) > 0 {
		list = append(list, health.Problem{
			Code: connectors.CodeComparisonOverdue, ByLeader: true,
			Message: fmt.Sprintf("The comparison of %d tables, such as %s, is overdue. Their copies may differ "+
				"even if the last result is equal.", len(late), slices.Min(late)),
			Fix: "End the locks or queries that hold up the comparison in the source or the target. " +
				"If the pipeline always lags, raise verify.rows_per_second. " +
				shell.Command("millrace pipeline verify", name) + " compares the tables now.",
		})
	}
	return list
}

// digest sums up the lags and comparisons of a status for the list of pipelines.
func digest(p *stored.Pipeline, status *api.PipelineStatus) api.PipelineDigest {
	out, keepsCopies := api.PipelineDigest{LagMS: -1, Proofs: map[string]int{}}, map[string]bool{}
	for _, m := range p.With(api.RoleTarget) {
		keepsCopies[m.Part] = !m.AsTarget().Events && !m.AsTarget().Log
	}
	for _, t := range status.Tables {
		out.LagMS = max(out.LagMS, t.LagMS)
		switch {
		case !keepsCopies[t.Target]:
		case t.Proof == nil:
			out.Unproven++
		default:
			out.Proofs[t.Proof.Result]++
			out.ProvenUnixMS = min(cmp.Or(out.ProvenUnixMS, t.Proof.AsOfUnixMS), t.Proof.AsOfUnixMS)
		}
	}
	return out
}

// showReports adds the problems of a pipeline's carrier to its status.
func (s *Monitor) showReports(p *stored.Pipeline, shown *api.PipelineStatus) {
	if len(p.Spec.Reports) == 0 {
		return
	}
	name := p.Spec.Name + definition.CarrierSuffix
	carrier, err := s.Status(name)
	if err != nil {
		status.ShowWarnings(shown, []api.PipelineProblem{{
			Code: string(connectors.CodeInvalidConfig), Severity: api.SeverityWarning, Part: name,
			Message: "The pipeline that carries the reports is missing.", Fix: "Apply this pipeline again.",
		}})
		return
	}
	for i := range carrier.Problems {
		carrier.Problems[i].Part = name + "/" + carrier.Problems[i].Part
	}
	status.ShowWarnings(shown, carrier.Problems)
	hasTrouble := carrier.State == api.PipelineDegraded || carrier.State == api.PipelineFailed
	if hasTrouble && shown.State == api.PipelineStreaming {
		shown.State = api.PipelineDegraded
	}
	shown.Notes = append(shown.Notes, "The pipeline "+name+" carries the reports, and is "+string(carrier.State)+".")
}
