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
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// observation is a pipeline with the reports of its connectors, by their names.
type observation struct {
	*Pipeline
	reports map[string]Report
	proofs  map[copyID]*api.TableProof
	// copies has the states of the copies that are wrong, or that keep rows. It is nil until a new
	// leader has read them.
	copies map[control.ID]control.Copy
	// wordings has the wording of each member, by its name.
	wordings map[string]wording
}

// copyID identifies the copy of a table by its two connectors.
type copyID struct{ source, sink, table string }

func (s *Service) observe(p *Pipeline) observation {
	o := observation{
		Pipeline: p, reports: map[string]Report{}, proofs: map[copyID]*api.TableProof{},
		copies: s.boardOf(p.Spec.Name).states(),
	}
	if s.Proofs != nil {
		for _, proof := range s.Proofs(p.Spec.Name) {
			o.proofs[copyID{proof.Source, proof.Sink, proof.Table}] = &proof
		}
	}
	for _, m := range p.Members {
		o.reports[m.Name] = s.cluster.Report(m.Name)
	}
	o.wordings = newWordings(p, o.reports)
	return o
}

// Status returns the state of a pipeline and of its tables.
func (s *Service) Status(name string) (*api.PipelineStatus, error) {
	p, err := s.Get(name)
	if err != nil {
		return nil, err
	}
	var sweep []string
	if sup := s.fleet.Get(name); sup != nil {
		sup.Refresh()
		sup.Read(func(copies *control.Pipeline) { sweep = sweepNotes(p, copies) })
	}
	o := s.observe(p)
	for member, report := range o.reports {
		report.Problems = withoutRepeatedRefusal(report.Problems)
		o.reports[member] = report
	}
	status, b := o.status(), s.boardOf(name)
	status.Functions, status.Backlogs = o.functionLoads(), o.backlogs(status.Tables)
	if s.Comparisons != nil {
		status.Comparisons = s.Comparisons(name)
	}
	status.Problems = append(status.Problems, o.answerWarnings()...)
	status.Notes = append(status.Notes, o.oldValueNotes()...)
	status.Notes = append(status.Notes, o.transactionNotes()...)
	status.Notes = append(status.Notes, o.repeatedCallNotes(status.Tables)...)
	status.Notes = append(status.Notes, sweep...)
	o.showSingleTasks(status, s.cluster)
	for _, f := range s.functionsOf(p) {
		if note := o.holdNote(f); note != "" {
			status.Notes = append(status.Notes, note)
		}
	}
	b.locked(func() { status.Notes = append(append(status.Notes, b.keptNotes...), b.replicaNotes...) })
	b.showRecentChecks(status.Tables, p.recordSources())
	showWarnings(status, o.rewriteWarnings(b.allWarnings()))
	s.showReports(p, status)
	status.Incidents, status.SavedRows = b.incidents(), s.savedBookOf(name).show(p)
	for _, f := range s.heldBack(p) {
		status.Notes = append(status.Notes, f.Message+" "+f.Fix)
	}
	return status, nil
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
			Digest: p.digest(status),
		})
	}
	return out
}

func (o observation) status() *api.PipelineStatus {
	status := &api.PipelineStatus{Name: o.Spec.Name, Tables: o.tables(), Problems: o.problems()}
	status.Problems = append(status.Problems, o.idleSteps(status.Tables)...)
	o.deriveTableStates(status)
	status.State, status.Notes = o.judge(status), o.notes(status.Tables)
	status.Notes = append(status.Notes, o.silentTargetNotes(status)...)
	o.adviseMigration(status)
	o.showQueues(status)
	o.showReplays(status)
	return status
}

// selection returns a test of whether the pipeline copies a table. Sinks remember tables that were removed.
func selection(spec api.PipelineSpec) func(table string) bool {
	included, excluded := matcher(slices.Concat(spec.Tables, sumTables(spec))...), matcher(spec.Exclude...)
	return func(table string) bool { return (len(spec.Tables) == 0 || included(table)) && !excluded(table) }
}

// tables returns the tables as the sinks report them.
func (o observation) tables() []api.PipelineTable {
	tables, selected := []api.PipelineTable{}, selection(o.Spec)
	for _, m := range o.With(api.RoleTarget) {
		quoted := tablesQuotingUser(o.reports[m.Name].Problems)
		for _, task := range o.reports[m.Name].Tasks {
			for _, t := range task.Tables {
				if !selected(t.Table) {
					continue
				}
				if t.Cause != "" && !quoted[t.Table] {
					t.Cause = o.wordingOf(m).rewrite(t.Cause)
				}
				if sources := o.With(api.RoleSource); t.Source == "" && len(sources) == 1 { // the sink has had no event of it
					t.Source = sources[0].Name
				}
				if t.LagMS < 0 && task.LagRecords == 0 { // the sink has been idle since it started
					t.LagMS = 0
				}
				lag := o.lag(t, m)
				queueLag, queued := o.queuesBetween(o.member(t.Source).Part, m.Part).before(t.Table)
				if queueLag > 0 {
					lag = max(lag, queueLag)
				}
				whole := t.State == api.TableStreaming && m.AsTarget().Transactions &&
					!o.isReloaded(t) && !o.member(t.Source).readsLaterVersions() && !o.member(t.Source).AsSource().Records
				tables = append(tables, api.PipelineTable{
					Source: o.member(t.Source).Part, Target: m.Part, Table: t.Table, State: t.State, Cause: t.Cause,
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
func (o observation) proofOf(t api.TableProgress, sink Member) *api.TableProof {
	if !sink.AsTarget().Events {
		return o.rewriteProof(o.proofs[copyID{t.Source, sink.Name, t.Table}])
	}
	return &api.TableProof{
		Source: t.Source, Sink: sink.Name, Table: t.Table, Result: api.ProofUnknown,
		Reason: "the target keeps no copy", AsOfUnixMS: o.Created.UnixMilli(),
	}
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

// lag returns the largest lag on a table's way, apart from its queues. A sink has no lag of its own
// while its source is behind or down.
func (o observation) lag(t api.TableProgress, sink Member) int64 {
	lag, part := t.LagMS, o.member(t.Source).Part
	for _, m := range o.Members {
		if m.Part != part && (m.Part != sink.Part || m.Role != api.RoleStep) {
			continue
		}
		if lag < 0 || !o.runs(m) {
			return -1
		}
		for _, task := range o.reports[m.Name].Tasks {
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

// concerns returns the problems of a member, except the normal wait for a worker, those of removed
// tables, answerWarnings, and missed changes, which nothing can fix.
func (o observation) concerns(m Member) []health.Problem {
	problems := slices.Concat(o.reports[m.Name].Problems, o.skipped(m))
	if len(problems) == 0 {
		return nil
	}
	o.adviseOnFunction(m, problems)
	if o.notesOldValues(m) {
		problems = slices.DeleteFunc(problems, lacksOldValues)
	}
	removed, selected := map[string]bool{}, selection(o.Spec)
	for _, task := range o.reports[m.Name].Tasks {
		for _, t := range task.Tables {
			removed[t.Table] = !selected(t.Table)
		}
	}
	return slices.DeleteFunc(problems, func(p health.Problem) bool {
		return p.Kind == health.Unassigned && p.Severity == health.Warning || removed[p.Table] ||
			p.Code == connectors.CodeChangesMissed || p.Code == connectors.CodeAnswersDiffer ||
			o.matchesElsewhere(m, p) || o.isAnswered(m, p)
	})
}

// answerWarnings returns the known differences between the answers of copies and sources. These copies
// have all rows, so the warnings change no state.
func (o observation) answerWarnings() (warnings []api.PipelineProblem) {
	for _, m := range o.With(api.RoleTarget) {
		for _, p := range o.reports[m.Name].Problems {
			if p.Code == connectors.CodeAnswersDiffer {
				warnings = append(warnings, o.problemOf(m, p))
			}
		}
	}
	return warnings
}

// matchesElsewhere reports whether a join or sum misses a table that another source has. Such a
// step runs once for each source.
func (o observation) matchesElsewhere(step Member, p health.Problem) bool {
	same := func(other health.Problem) bool { return other.Message == p.Message }
	return p.Code == connectors.CodeNoMatch && keepsState(step.Config) &&
		slices.ContainsFunc(o.With(api.RoleStep), func(m Member) bool {
			return m.Config[keyJoinTable] == step.Config[keyJoinTable] && m.Config[keySumTable] == step.Config[keySumTable] &&
				!slices.ContainsFunc(o.reports[m.Name].Problems, same)
		})
}

func (o observation) problemOf(m Member, p health.Problem) api.PipelineProblem {
	retries := func(t api.TaskProgress) bool { return t.RetryAtUnixMS > 0 || t.State == "RESTARTING" }
	if p.Kind == health.Failed && slices.ContainsFunc(o.reports[m.Name].Tasks, retries) {
		p.Severity = health.Warning
		p.Fix = "The pipeline retries by itself, and continues when the cause has ended."
		if fix := (health.Advisor{Pipeline: o.Spec.Name}).Fix(connectors.Finding{Action: p.Action}); fix != "" {
			p.Fix += " If it does not end, " + fix
		}
	}
	if p.Code == connectors.CodeRecordsLost && p.Action == connectors.ActionReset && o.getsReplaced(m) {
		p.Severity, p.Action, p.Fix = health.Warning, "", "Wait: Millrace starts this part anew, and repairs the copies."
	}
	if p.Code == connectors.CodeRecordsLost && p.Action == connectors.ActionReset && o.asksToReplace(m) {
		p.Action, p.Fix = "", "A new start would repair the copies. But it may overwrite rows that a user has kept, "+
			"or that a former version of a function has written. To allow that: "+
			shell.Command("millrace pipeline confirm", o.Spec.Name)+" --target "+m.Part
	}
	if p.Kind == health.Stalled { // the task continues when the other system answers
		p.Severity = health.Warning
	}
	if p.Code == connectors.CodeRepairUnconfirmed && !p.ByLeader { // a sink does not know its target's name
		p.Fix = questions[control.DeletesMuch].check + answers(o.Spec.Name, m.Part, p.Table)
	}
	if isPendingRepair(p) && o.asks() {
		p.Fix = "Answer the copies that wait for a confirmation."
	}
	if isPendingRepair(p) && o.isPaused() {
		p.Fix = o.resumeCommand()
	}
	if p.Code == connectors.CodeStepFails && p.Fix != "" { // a table that catches up needs no fix
		p.Fix += o.functionAdvice(m)
	}
	if p.Kind == health.Failed && contracts.IsHold(p.Code) {
		p.Fix = contracts.Advice(p.Code, o.Spec.Name, "TABLE")
	}
	p.Message = o.messageOf(m, p)
	return o.wordingOf(m).rewriteProblem(api.PipelineProblem{
		Severity: p.Severity, Code: string(p.Code), Action: string(p.Action), Part: m.Part, Table: p.Table,
		Message: p.Message, Fix: limitToTarget(p.Fix, o.targetOf(m)), Keys: strings.Join(o.exampleKeys(m, p), "; "),
		EndedTask: p.Kind == health.Failed,
	})
}

func (o observation) problems() []api.PipelineProblem {
	problems := []api.PipelineProblem{}
	for _, m := range o.Members {
		if m.State != running && !o.isPaused() {
			problems = append(problems, api.PipelineProblem{
				Severity: api.SeverityWarning, Code: string(connectors.CodeConnectorPaused), Part: m.Part, Fix: o.resumeCommand(),
				Message: o.subjectOf(m) + " is paused or stopped.",
			})
		}
		for _, p := range o.concerns(m) {
			problem := o.problemOf(m, p)
			for _, problem.Part = range o.partsOf(m, p) {
				problems = append(problems, problem)
			}
		}
	}
	return problems
}

// idleSteps reports the patterns that match no table. After a rename, a table's rows would bypass a
// step, or miss a target.
func (o observation) idleSteps(tables []api.PipelineTable) (problems []api.PipelineProblem) {
	if len(tables) == 0 || !o.allRun() || !o.allConnected(tables) {
		return nil
	}
	check := func(part, effect string, patterns []string) {
		for _, pattern := range patterns {
			matches := matcher(pattern)
			if !slices.ContainsFunc(tables, func(t api.PipelineTable) bool { return matches(t.Table) }) {
				problems = append(problems, api.PipelineProblem{
					Severity: api.SeverityWarning, Code: string(connectors.CodeNoMatch), Part: part,
					Message: fmt.Sprintf("No table matches %q. If the table was renamed, its rows now %s.", pattern, effect),
					Fix:     "Correct the tables with millrace apply, which reloads the copies.",
				})
			}
		}
	}
	for _, t := range o.Spec.Targets {
		check(nameOf(t), "miss the target", t.Tables)
		for _, step := range o.Route("", nameOf(t)) {
			if len(t.Tables) == 0 { // other targets do not report all tables of a step
				check(step.Label, "bypass the step", step.Tables)
			}
		}
	}
	slices.SortFunc(problems, func(a, b api.PipelineProblem) int {
		return cmp.Compare(a.Part+a.Message, b.Part+b.Message)
	})
	return slices.Compact(problems)
}

// deriveTableStates gives the state degraded to each streaming table whose copy is wrong, or whose
// connectors have a problem with it. It also shows a pause of the whole pipeline.
func (o observation) deriveTableStates(status *api.PipelineStatus) {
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
		ofAllTables := losesChanges(p) && !isGap || isHalted && o.End(p.Part).Role == api.RoleTarget
		if p.Table != "" || p.Severity == api.SeverityError || ofAllTables {
			causes[[2]string{p.Part, p.Table}] = p.Message
		}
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
	case len(status.Problems) > 0 || hasTable(api.TableSuspended, api.TablePaused, api.TableDegraded):
		return api.PipelineDegraded
	case !o.allRun() || !o.allConnected(status.Tables) || o.copies == nil:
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
			if MarkerOf(o.reports[target.Name].Tasks, source.Name).Passed == 0 && !slices.ContainsFunc(tables, between) {
				return false
			}
		}
	}
	return true
}

// silentTargetNotes names the targets that a status lacks because they are starting. The problems
// of other targets hide the state starting.
func (o observation) silentTargetNotes(status *api.PipelineStatus) (notes []string) {
	if len(status.Tables) == 0 || status.State != api.PipelineDegraded && status.State != api.PipelineFailed {
		return nil
	}
	for _, m := range o.With(api.RoleTarget) {
		hasTable := slices.ContainsFunc(status.Tables, func(t api.PipelineTable) bool { return t.Target == m.Part })
		hasProblem := slices.ContainsFunc(status.Problems, func(p api.PipelineProblem) bool { return p.Part == m.Part })
		if !hasTable && !hasProblem {
			notes = append(notes, m.Part+": The target has not reported its tables and problems yet.")
		}
	}
	return notes
}

func (o observation) notes(tables []api.PipelineTable) []string {
	notes := append(append([]string{}, o.keptNotes()...), o.enumNotes()...)
	if o.CutoverRequest != nil {
		notes = append(notes, "A cut-over is under way. Do not start the application before millrace pipeline cutover "+
			"has succeeded.")
	} else if o.CutOver {
		notes = append(notes, "The pipeline had a cut-over. Delete it when the application runs on the copy.")
	}
	for _, m := range o.With(api.RoleSource) {
		if helpers := HelperTables(o.reports[m.Name].Tasks); len(helpers) > 0 {
			notes = append(notes, m.Part+": These tables of online schema changes are not copied: "+enumerate(helpers)+
				". If one is an ordinary table, copy it with "+
				shell.Command("millrace pipeline table reload", o.Spec.Name, "TABLE"))
		}
		notes = append(notes, o.recordNotes(m)...)
		for _, loss := range formatLosses(m.Config) {
			notes = append(notes, m.Part+": "+loss)
		}
	}
	for _, m := range o.With(api.RoleTarget) {
		var outside []string
		for _, t := range tables {
			if t.Target == m.Part && !t.WholeTransactions && !o.End(t.Source).readsFiles() {
				outside = append(outside, t.Table)
			}
			if t.Target == m.Part && t.Proof != nil && len(t.Proof.Created) > 0 {
				notes = append(notes, fmt.Sprintf("%s: The state and the comparison of %s include the tables that a "+
					"function makes of it: %s", m.Part, t.Table, enumerate(t.Proof.Created)))
			}
		}
		for _, p := range o.reports[m.Name].Problems {
			if p.Code == connectors.CodeChangesMissed {
				notes = append(notes, m.Part+": "+p.Message)
			}
		}
		if m.AsTarget().Events {
			flowing := slices.DeleteFunc(slices.Clone(o.Spec.Paused), func(t string) bool { return !o.delivers(m.Part, t) })
			if len(flowing) > 0 {
				notes = append(notes, m.Part+": A table's pause stops only its copies. This target still gets the changes of "+
					enumerate(flowing))
			}
			continue
		}
		if !m.AsTarget().Transactions {
			notes = append(notes, m.Part+": Readers can see parts of a transaction. Only SQL targets apply whole transactions.")
		} else if len(outside) > 0 {
			notes = append(notes, m.Part+": These tables are outside the promise of whole transactions: "+enumerate(outside))
		}
		notes = append(notes, o.replacedValues(m)...)
	}
	for _, m := range o.With(api.RoleSource) {
		notes = append(notes, o.replacedValues(m)...)
	}
	return notes
}

// replacedValues returns a note for each kind of value that a task has replaced.
func (o observation) replacedValues(m Member) (notes []string) {
	for _, task := range o.reports[m.Name].Tasks {
		for _, key := range slices.Sorted(maps.Keys(task.Detail)) {
			kind, ok := strings.CutPrefix(key, "replaced.")
			if !ok || task.Detail[key] == "0" {
				continue
			}
			note := fmt.Sprintf("%s: Values with %s replaced since the task started: %s",
				m.Part, strings.ReplaceAll(kind, ".", " "), task.Detail[key])
			if columns := task.Detail[kind+".columns"]; columns != "" {
				note += ", in " + columns
			}
			notes = append(notes, note)
		}
	}
	return notes
}
