package status

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/wording"
)

// Observation is a pipeline with the reports of its connectors, by their names.
type Observation struct {
	*stored.Pipeline
	Reports map[string]stored.Report
	Proofs  map[CopyID]*api.TableProof
	// CopyStates has the states of the copies that are wrong, or that keep rows. It is nil until a new
	// leader has read them.
	CopyStates map[control.ID]control.Copy
	// Wordings has the wording of each member, by its name.
	Wordings map[string]wording.Wording
}

// CopyID identifies the copy of a table by its two connectors.
type CopyID struct{ Source, Sink, Table string }

// LeaderFacts are the inputs of a status that no connector reports.
type LeaderFacts struct {
	Workers   int
	Functions []HostedFunction
	// Warnings and Notes come from the leader's periodic work.
	Warnings []api.PipelineProblem
	Notes    []string
}

// FullStatus adds the details that only users need to Status.
func (o Observation) FullStatus(facts LeaderFacts) *api.PipelineStatus {
	o.Reports = maps.Clone(o.Reports)
	for member, report := range o.Reports {
		report.Problems = withoutRepeatedRefusal(report.Problems)
		o.Reports[member] = report
	}
	status := o.Status()
	status.Functions, status.Backlogs = o.functionLoads(), o.backlogs(status.Tables)
	status.Problems = append(status.Problems, o.answerWarnings()...)
	status.Notes = append(status.Notes, o.oldValueNotes()...)
	status.Notes = append(status.Notes, o.transactionNotes()...)
	status.Notes = append(status.Notes, o.repeatedCallNotes(status.Tables)...)
	o.showSingleTasks(status, facts.Workers)
	for _, f := range facts.Functions {
		if note := o.holdNote(f); note != "" {
			status.Notes = append(status.Notes, note)
		}
	}
	status.Notes = append(status.Notes, facts.Notes...)
	ShowWarnings(status, facts.Warnings)
	return status
}

// Status returns the states of the pipeline and of its tables, with their problems.
func (o Observation) Status() *api.PipelineStatus {
	status := &api.PipelineStatus{Name: o.Spec.Name, Tables: o.Tables(), Problems: o.problems()}
	status.Problems = append(status.Problems, o.idleSteps(status.Tables)...)
	o.deriveTableStates(status)
	status.State, status.Notes = o.judge(status), o.Notes(status.Tables)
	status.Notes = append(status.Notes, o.silentTargetNotes(status)...)
	adviseMigration(o.Pipeline, status)
	o.showQueues(status)
	showReplays(o.Pipeline, status)
	return status
}

// Tables returns the tables as the sinks report them.
func (o Observation) Tables() []api.PipelineTable {
	tables, selected := []api.PipelineTable{}, definition.Selection(o.Spec)
	for _, m := range o.With(api.RoleTarget) {
		for _, task := range o.Reports[m.Name].Tasks {
			for _, t := range task.Tables {
				if !selected(t.Table) {
					continue
				}
				if sources := o.With(api.RoleSource); t.Source == "" && len(sources) == 1 { // the sink has had no event of it
					t.Source = sources[0].Name
				}
				if t.LagMS < 0 && task.LagRecords == 0 { // the sink has been idle since it started
					t.LagMS = 0
				}
				lag := o.lag(t, m)
				queueLag, queued := o.QueuesBetween(o.Member(t.Source).Part, m.Part).before(t.Table)
				if queueLag > 0 {
					lag = max(lag, queueLag)
				}
				whole := t.State == api.TableStreaming && m.AsTarget().Transactions &&
					!o.isReloaded(t) && !o.Member(t.Source).ReadsLaterVersions() && !o.Member(t.Source).AsSource().Records
				tables = append(tables, api.PipelineTable{
					Source: o.Member(t.Source).Part, Target: m.Part, Table: t.Table, State: t.State, Cause: t.Cause,
					RowsLoaded: t.RowsLoaded, Changes: t.Changes, LagMS: lag, Queued: queued,
					Proof:             o.proofOf(t, m),
					WholeTransactions: whole && queued == 0, ReloadedUnixMS: t.ReloadedUnixMS,
				})
			}
		}
	}
	slices.SortFunc(tables, func(a, b api.PipelineTable) int {
		return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.Source, b.Source), cmp.Compare(a.Target, b.Target))
	})
	return tables
}

// proofOf returns the latest comparison of a sink's table, or nil if there has been none yet.
func (o Observation) proofOf(t api.TableProgress, sink stored.Member) *api.TableProof {
	if !sink.AsTarget().Events {
		return o.Proofs[CopyID{t.Source, sink.Name, t.Table}]
	}
	return &api.TableProof{
		Source: t.Source, Sink: sink.Name, Table: t.Table, Result: api.ProofUnknown,
		Reason: "the target keeps no copy", AsOfUnixMS: o.Created.UnixMilli(),
	}
}

// isReloaded reports whether the source follows a table by repeated reloads, so that its copies lag behind the others.
func (o Observation) isReloaded(t api.TableProgress) bool {
	return slices.Contains(Marked(o.Reports[t.Source].Tasks,
		connectors.MarkPolled, connectors.MarkReloaded, connectors.MarkReloadWaiting), t.Table)
}

// Marked returns the tables to which the tasks of a source have given one of the marks.
func Marked(tasks []api.TaskProgress, marks ...connectors.TableMark) (tables []string) {
	for _, task := range tasks {
		for _, mark := range marks {
			tables = append(tables, task.MarkedTables[string(mark)]...)
		}
	}
	return tables
}

// HelperTables returns the tables of online schema changes, which the tasks of a source leave out.
func HelperTables(tasks []api.TaskProgress) []string { return Marked(tasks, connectors.MarkHelper) }

// lag returns the largest lag on a table's way, apart from its queues. A sink has no lag of its own
// while its source is behind or down.
func (o Observation) lag(t api.TableProgress, sink stored.Member) int64 {
	lag, part := t.LagMS, o.Member(t.Source).Part
	for _, m := range o.Members {
		if m.Part != part && (m.Part != sink.Part || m.Role != api.RoleStep) {
			continue
		}
		if lag < 0 || !o.Runs(m) {
			return -1
		}
		for _, task := range o.Reports[m.Name].Tasks {
			if len(task.WaitingTables) > 0 {
				task.LagMS = task.OtherTablesLagMS
			}
			if task.Stalled != nil && task.LagMS <= 0 { // it has work, but no record of its age
				return -1
			}
			lag = max(lag, task.LagMS)
		}
	}
	return lag
}

// Runs reports whether all tasks of a member run with its latest config.
func (o Observation) Runs(m stored.Member) bool {
	report := o.Reports[m.Name]
	return m.State == stored.Running && report.Current &&
		!slices.ContainsFunc(report.Tasks, func(t api.TaskProgress) bool { return t.State != "RUNNING" })
}

// AllRun reports whether all tasks run with their latest configs.
func (o Observation) AllRun() bool {
	return !slices.ContainsFunc(o.Members, func(m stored.Member) bool { return !o.Runs(m) })
}

// IsPaused reports whether no connector is to run.
func (o Observation) IsPaused() bool {
	return !slices.ContainsFunc(o.Members, func(m stored.Member) bool { return m.State == stored.Running })
}

// ResumeCommand returns the command that resumes the pipeline.
func (o Observation) ResumeCommand() string {
	return shell.Command("millrace pipeline resume", o.Spec.Name)
}

// deriveTableStates gives the state degraded to each streaming table whose copy is wrong, or whose
// connectors have a problem with it. It also shows a pause of the whole pipeline.
func (o Observation) deriveTableStates(status *api.PipelineStatus) {
	causes, waiting := map[[2]string]string{}, map[[2]string]bool{}
	refusals := map[string]string{}
	for _, p := range status.Problems {
		if p.Code == string(connectors.CodeTaskRetrying) && o.End(p.Part).AsTarget().Events {
			refusals[p.Part] = p.Message
		}
		if contracts.WaitsForStep(connectors.Code(p.Code)) && p.Table != "" {
			waiting[[2]string{p.Part, p.Table}] = true
		}
		isGap := p.Code == string(connectors.CodePositionLost) && p.Action == "" // each copy has its own state for it
		isHalted := p.EndedTask || p.Code == string(connectors.CodeTaskStalled)
		ofAllTables := LosesChanges(p) && !isGap || isHalted && o.End(p.Part).Role == api.RoleTarget
		if p.Table != "" || p.Severity == api.SeverityError || ofAllTables {
			causes[[2]string{p.Part, p.Table}] = p.Message
		}
	}
	for i, p := range status.Problems {
		status.Problems[i].Fix = o.withoutRefusedKeep(p.Part, p.Table, p.Fix)
	}
	for i := range status.Tables {
		t := &status.Tables[i]
		own := cmp.Or(causes[[2]string{t.Source, t.Table}], causes[[2]string{t.Target, t.Table}])
		t.Cause = cmp.Or(t.Cause, own, causes[[2]string{t.Source}], causes[[2]string{t.Target}])
		if t.LagMS > 0 { // changes wait for a receiver that refuses requests
			t.Cause = cmp.Or(t.Cause, refusals[t.Target])
		}
		t.WholeTransactions = t.WholeTransactions && own == ""
		o.showCopy(t)
		switch {
		case t.State != api.TablePaused && (waiting[[2]string{t.Source, t.Table}] || waiting[[2]string{t.Target, t.Table}]):
			t.State = api.TableSuspended
		case t.State != api.TableStreaming:
		case t.Cause != "":
			t.State = api.TableDegraded
		case o.IsPaused():
			t.State = api.TablePaused
		}
		o.outdateProof(t, own != "")
	}
}

func (o Observation) judge(status *api.PipelineStatus) api.PipelineState {
	hasTable := func(states ...api.TableState) bool {
		return slices.ContainsFunc(status.Tables, func(t api.PipelineTable) bool { return slices.Contains(states, t.State) })
	}
	switch {
	case o.IsPaused():
		return api.PipelinePaused
	case slices.ContainsFunc(status.Problems, func(p api.PipelineProblem) bool { return p.Severity == api.SeverityError }):
		return api.PipelineFailed
	case len(status.Problems) > 0 || hasTable(api.TableSuspended, api.TablePaused, api.TableDegraded):
		return api.PipelineDegraded
	case !o.AllRun() || !o.allConnected(status.Tables) || o.CopyStates == nil:
		return api.PipelineStarting
	case hasTable(api.TableLoading, api.TableReloading, api.TableCatchingUp):
		return api.PipelineLoading
	}
	return api.PipelineStreaming
}

// allConnected reports whether each target has received a table or a sync token from each source.
func (o Observation) allConnected(tables []api.PipelineTable) bool {
	for _, target := range o.With(api.RoleTarget) {
		for _, source := range o.With(api.RoleSource) {
			between := func(t api.PipelineTable) bool { return t.Source == source.Part && t.Target == target.Part }
			if MarkerOf(o.Reports[target.Name].Tasks, source.Name).Passed == 0 && !slices.ContainsFunc(tables, between) {
				return false
			}
		}
	}
	return true
}
