package pipeline

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// observation is a pipeline with the reports of its connectors, by their names.
type observation struct {
	*Pipeline
	reports map[string]Report
	proofs  map[copyID]*api.TableProof
}

// copyID identifies the copy of a table by its two connectors.
type copyID struct{ source, sink, table string }

func (s *Service) observe(p *Pipeline) observation {
	o := observation{p, map[string]Report{}, map[copyID]*api.TableProof{}}
	if s.Proofs != nil {
		for _, proof := range s.Proofs(p.Spec.Name) {
			o.proofs[copyID{proof.Source, proof.Sink, proof.Table}] = &proof
		}
	}
	for _, m := range p.Members {
		o.reports[m.Name] = s.cluster.Report(m.Name)
	}
	return o
}

// Status returns the state of a pipeline and of its tables.
func (s *Service) Status(name string) (*api.PipelineStatus, error) {
	p, err := s.Get(name)
	if err != nil {
		return nil, err
	}
	return s.observe(p).status(), nil
}

// List sums up all pipelines.
func (s *Service) List() *api.Pipelines {
	out := &api.Pipelines{Pipelines: []api.PipelineSummary{}}
	for _, p := range s.All() {
		status, tables := s.observe(p).status(), map[[2]string]bool{}
		for _, t := range status.Tables {
			tables[[2]string{t.Source, t.Table}] = true
		}
		out.Pipelines = append(out.Pipelines, api.PipelineSummary{
			Pipeline: *p.Describe(), State: status.State, Tables: len(tables), Problems: len(status.Problems),
		})
	}
	return out
}

func (o observation) status() *api.PipelineStatus {
	status := &api.PipelineStatus{Name: o.Spec.Name, Tables: o.tables(), Problems: o.problems()}
	status.Problems = append(status.Problems, o.idleSteps(status.Tables)...)
	o.markFindings(status)
	status.State, status.Notes = o.judge(status), o.notes(status.Tables)
	return status
}

// selection returns a test of whether the pipeline copies a table. Sinks remember tables that were removed.
func selection(spec api.PipelineSpec) func(table string) bool {
	patterns := slices.Clone(spec.Tables)
	for _, step := range spec.Steps {
		if step.Config["aggregate.table"] != "" { // a sum adds a table
			patterns = append(patterns, literal(cmp.Or(step.Config["aggregate.into"], "totals")))
		}
	}
	included, excluded := matcher(patterns...), matcher(spec.Exclude...)
	return func(table string) bool { return (len(spec.Tables) == 0 || included(table)) && !excluded(table) }
}

// tables returns the tables as the sinks report them.
func (o observation) tables() []api.PipelineTable {
	tables, selected := []api.PipelineTable{}, selection(o.Spec)
	for _, m := range o.With(api.RoleTarget) {
		for _, task := range o.reports[m.Name].Tasks {
			for _, t := range task.Tables {
				if !selected(t.Table) {
					continue
				}
				if t.LagMS < 0 && task.LagRecords == 0 { // the sink has been idle since it started
					t.LagMS = 0
				}
				whole := t.State == api.TableStreaming && m.AsTarget().Transactions &&
					!o.isReloaded(t) && !o.member(t.Source).readsLaterVersions()
				tables = append(tables, api.PipelineTable{
					Source: o.member(t.Source).Part, Target: m.Part, Table: t.Table, State: t.State, Cause: t.Cause,
					RowsLoaded: t.RowsLoaded, Changes: t.Changes, LagMS: o.lag(t),
					Proof:             o.proofs[copyID{t.Source, m.Name, t.Table}],
					WholeTransactions: whole,
				})
			}
		}
	}
	slices.SortFunc(tables, func(a, b api.PipelineTable) int {
		return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.Source, b.Source), cmp.Compare(a.Target, b.Target))
	})
	return tables
}

// isReloaded reports whether the source follows a table by repeated reloads, so that its copies lag behind the others.
func (o observation) isReloaded(t api.TableProgress) bool {
	return slices.Contains(marked(o.reports[t.Source].Tasks,
		connectors.MarkPolled, connectors.MarkReloaded, connectors.MarkReloadWaiting), t.Table)
}

// marked returns the tables to which the tasks of a source have given one of the marks.
func marked(tasks []api.TaskProgress, marks ...connectors.TableMark) (tables []string) {
	for _, task := range tasks {
		for _, mark := range marks {
			tables = append(tables, task.MarkedTables[string(mark)]...)
		}
	}
	return tables
}

// HelperTables returns the tables of online schema changes, which the tasks of a source leave out.
func HelperTables(tasks []api.TaskProgress) []string { return marked(tasks, connectors.MarkHelper) }

// lag returns the largest lag on a table's way. A sink has no lag of its own while its source is behind or down.
func (o observation) lag(t api.TableProgress) int64 {
	lag, part := t.LagMS, o.member(t.Source).Part
	for _, m := range o.Members {
		if m.Part != part {
			continue
		}
		if lag < 0 || !o.runs(m) {
			return -1
		}
		for _, task := range o.reports[m.Name].Tasks {
			lag = max(lag, task.LagMS)
		}
	}
	return lag
}

// runs reports whether all tasks of a member run with its latest config.
func (o observation) runs(m Member) bool {
	report := o.reports[m.Name]
	return m.State == running && report.Current &&
		!slices.ContainsFunc(report.Tasks, func(t api.TaskProgress) bool { return t.State != "RUNNING" })
}

func (o observation) allRun() bool {
	return !slices.ContainsFunc(o.Members, func(m Member) bool { return !o.runs(m) })
}

func (o observation) isPaused() bool {
	return !slices.ContainsFunc(o.Members, func(m Member) bool { return m.State == running })
}

func (o observation) resumeCommand() string {
	return shell.Command("millrace pipeline resume", o.Spec.Name)
}

// concerns returns the problems of a member, except the normal wait for a worker and those of removed tables.
func (o observation) concerns(m Member) []health.Problem {
	removed, selected := map[string]bool{}, selection(o.Spec)
	for _, task := range o.reports[m.Name].Tasks {
		for _, t := range task.Tables {
			removed[t.Table] = !selected(t.Table)
		}
	}
	return slices.DeleteFunc(slices.Concat(o.reports[m.Name].Problems, o.skipped(m)), func(p health.Problem) bool {
		return p.Kind == health.Unassigned && p.Severity == health.Warning || removed[p.Table]
	})
}

// stepNumber returns the place of a step's connector in the spec, from 1. Only the first step may
// lack a connector, so it counts from the end.
func (o observation) stepNumber(step Member) int {
	chain := slices.DeleteFunc(o.With(api.RoleStep), func(m Member) bool { return m.Part != step.Part })
	return len(o.Spec.Steps) - len(chain) + 1 + slices.IndexFunc(chain, func(m Member) bool { return m.Name == step.Name })
}

func (o observation) problemOf(m Member, p health.Problem) api.PipelineProblem {
	retries := func(t api.TaskProgress) bool { return t.RetryAtUnixMS > 0 }
	if p.Kind == health.Failed && slices.ContainsFunc(o.reports[m.Name].Tasks, retries) {
		p.Severity = health.Warning
		p.Fix = "The task retries by itself, and continues when the cause has ended."
		if fix := (health.Advisor{Pipeline: o.Spec.Name}).Fix(connectors.Finding{Action: p.Action}); fix != "" {
			p.Fix += " If it does not end, " + fix
		}
	}
	if m.Role == api.RoleStep {
		p.Message = fmt.Sprintf("Step %d: %s", o.stepNumber(m), p.Message)
	}
	return api.PipelineProblem{
		Severity: p.Severity, Code: string(p.Code), Action: string(p.Action), Part: m.Part, Table: p.Table,
		Message: p.Message, Fix: p.Fix,
	}
}

func (o observation) problems() []api.PipelineProblem {
	problems := []api.PipelineProblem{}
	for _, m := range o.Members {
		if m.State != running && !o.isPaused() {
			problems = append(problems, api.PipelineProblem{
				Severity: api.SeverityWarning, Code: string(connectors.CodeConnectorPaused), Part: m.Part, Fix: o.resumeCommand(),
				Message: fmt.Sprintf("Connector %s is paused or stopped.", m.Name),
			})
		}
		for _, p := range o.concerns(m) {
			problems = append(problems, o.problemOf(m, p))
		}
	}
	return problems
}

// idleSteps reports the patterns of steps that match no table. After a rename, a table's rows would pass unmasked.
func (o observation) idleSteps(tables []api.PipelineTable) (problems []api.PipelineProblem) {
	if len(tables) == 0 || !o.allConnected(tables) {
		return nil
	}
	for i, step := range o.Spec.Steps {
		for _, pattern := range step.Tables {
			matches := matcher(pattern)
			if !slices.ContainsFunc(tables, func(t api.PipelineTable) bool { return matches(t.Table) }) {
				problems = append(problems, api.PipelineProblem{
					Severity: api.SeverityWarning, Code: string(connectors.CodeNoMatch), Part: fmt.Sprint("step ", i+1),
					Message: fmt.Sprintf("No table matches %q. If the table was renamed, its rows now bypass the step.", pattern),
					Fix:     "Correct the step's tables with millrace apply, which reloads the copies.",
				})
			}
		}
	}
	return problems
}

// markFindings gives each streaming table with a problem the state degraded, and shows a pause of the whole pipeline.
func (o observation) markFindings(status *api.PipelineStatus) {
	causes := map[[2]string]string{}
	for _, p := range status.Problems {
		if p.Table != "" || p.Severity == api.SeverityError || p.Code == string(connectors.CodeRecordsLost) {
			causes[[2]string{p.Part, p.Table}] = p.Message
		}
	}
	for i := range status.Tables {
		t := &status.Tables[i]
		own := cmp.Or(causes[[2]string{t.Source, t.Table}], causes[[2]string{t.Target, t.Table}])
		t.Cause = cmp.Or(t.Cause, own, causes[[2]string{t.Source}], causes[[2]string{t.Target}])
		t.WholeTransactions = t.WholeTransactions && own == ""
		switch {
		case t.State != api.TableStreaming:
		case t.Cause != "":
			t.State = api.TableDegraded
		case o.isPaused():
			t.State = api.TablePaused
		}
	}
}

func (o observation) judge(status *api.PipelineStatus) api.PipelineState {
	hasTable := func(states ...api.TableState) bool {
		return slices.ContainsFunc(status.Tables, func(t api.PipelineTable) bool { return slices.Contains(states, t.State) })
	}
	switch {
	case o.isPaused():
		return api.PipelinePaused
	case slices.ContainsFunc(status.Problems, func(p api.PipelineProblem) bool { return p.Severity == api.SeverityError }):
		return api.PipelineFailed
	case len(status.Problems) > 0 || hasTable(api.TableSuspended, api.TablePaused):
		return api.PipelineDegraded
	case !o.allRun() || !o.allConnected(status.Tables):
		return api.PipelineStarting
	case hasTable(api.TableLoading, api.TableReloading, api.TableCatchingUp):
		return api.PipelineLoading
	}
	return api.PipelineStreaming
}

// allConnected reports whether each target has received a table or a sync token from each source.
func (o observation) allConnected(tables []api.PipelineTable) bool {
	for _, target := range o.With(api.RoleTarget) {
		for _, source := range o.With(api.RoleSource) {
			between := func(t api.PipelineTable) bool { return t.Source == source.Part && t.Target == target.Part }
			if o.synced(source, target) == 0 && !slices.ContainsFunc(tables, between) {
				return false
			}
		}
	}
	return true
}

func (o observation) notes(tables []api.PipelineTable) []string {
	notes := []string{}
	if o.CutOver {
		notes = append(notes, "The pipeline had a cut-over. Delete it when the application runs on the copy.")
	}
	for _, m := range o.With(api.RoleSource) {
		if helpers := HelperTables(o.reports[m.Name].Tasks); len(helpers) > 0 {
			notes = append(notes, m.Part+": These tables of online schema changes are not copied: "+enumerate(helpers)+
				". If one is an ordinary table, copy it with "+
				shell.Command("millrace pipeline table reload", o.Spec.Name, "TABLE"))
		}
		for _, loss := range formatLosses(m.Config) {
			notes = append(notes, m.Part+": "+loss)
		}
	}
	for _, m := range o.With(api.RoleTarget) {
		var outside []string
		for _, t := range tables {
			if t.Target == m.Part && !t.WholeTransactions {
				outside = append(outside, t.Table)
			}
		}
		if !m.AsTarget().Transactions {
			notes = append(notes, m.Part+": Readers can see parts of a transaction. Only SQL targets apply whole transactions.")
		} else if len(outside) > 0 {
			notes = append(notes, m.Part+": These tables are outside the promise of whole transactions: "+enumerate(outside))
		}
		for _, task := range o.reports[m.Name].Tasks {
			for _, key := range slices.Sorted(maps.Keys(task.Detail)) {
				if kind, ok := strings.CutPrefix(key, "replaced."); ok && task.Detail[key] != "0" {
					notes = append(notes, fmt.Sprintf("%s: Values with %s replaced since the task started: %s",
						m.Part, strings.ReplaceAll(kind, ".", " "), task.Detail[key]))
				}
			}
		}
	}
	return notes
}
