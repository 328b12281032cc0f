package status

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
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// WithoutLastingHolds leaves out the tables that wait for a contract in a source which the next pipeline
// keeps. Their changes pass the next steps, so they must not block the edit that corrects these.
func (o Observation) WithoutLastingHolds(next *stored.Pipeline) Observation {
	o.Reports = maps.Clone(o.Reports)
	for _, m := range next.With(api.RoleSource) {
		report := o.Reports[m.Name]
		isHold := func(p health.Problem) bool { return contracts.IsHold(p.Code) }
		report.Problems = slices.DeleteFunc(slices.Clone(report.Problems), isHold)
		o.Reports[m.Name] = report
	}
	return o
}

// LosesChanges reports whether a problem means that a log or a topic has lost changes.
func LosesChanges(p api.PipelineProblem) bool {
	return p.Code == string(connectors.CodePositionLost) || p.Code == string(connectors.CodeRecordsLost)
}

// skipped returns the problem of a member that has skipped records, if it has.
func skipped(p *stored.Pipeline, m stored.Member) []health.Problem {
	if !slices.Contains(p.Skipped, m.Name) {
		return nil
	}
	const predicate = "has skipped records at a user's request, so any copy may lack changes."
	return []health.Problem{{
		Connector: m.Name, Kind: health.Finding, Severity: health.Warning,
		Code: connectors.CodeRecordsLost, Action: connectors.ActionReset,
		Message: SubjectOf(p, m) + " " + predicate, Predicate: predicate,
		Fix: health.Advisor{Pipeline: p.Spec.Name}.Fix(connectors.Finding{Action: connectors.ActionReset}),
	}}
}

// withoutRepeatedRefusal omits a source's finding of an unfit record while the task's failure says
// the same. That finding only covers the time between a restart and the next failure.
func withoutRepeatedRefusal(problems []health.Problem) []health.Problem {
	failed := map[int32]bool{}
	for _, p := range problems {
		if p.Code == connectors.CodeRecordUnfit && p.Kind == health.Failed {
			failed[p.Task] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(problems), func(p health.Problem) bool {
		return p.Code == connectors.CodeRecordUnfit && p.Kind == health.Finding && failed[p.Task]
	})
}

// LimitToTarget adds a target to the retry and skip commands in a text. A task cannot do that, because
// its connector keeps its name when the target gets another.
func LimitToTarget(text, target string) string {
	flag := " --target " + shell.Word(target)
	skip, retry := parked.SkipCommand, parked.RetryCommand
	return strings.NewReplacer(skip, skip+flag, retry, retry+flag).Replace(text)
}

// Concerns returns the problems of a member, except the normal wait for a worker, those of removed
// tables, answerWarnings, and a sink's reports of missed changes, which the controller turns into
// questions.
func (o Observation) Concerns(m stored.Member) []health.Problem {
	problems := slices.Concat(o.Reports[m.Name].Problems, skipped(o.Pipeline, m))
	if len(problems) == 0 {
		return nil
	}
	adviseOnFunction(o.Pipeline, m, problems)
	if o.notesOldValues(m) {
		problems = slices.DeleteFunc(problems, lacksOldValues)
	}
	removed, selected := map[string]bool{}, definition.Selection(o.Spec)
	for _, task := range o.Reports[m.Name].Tasks {
		for _, t := range task.Tables {
			removed[t.Table] = !selected(t.Table)
		}
	}
	return slices.DeleteFunc(problems, func(p health.Problem) bool {
		return p.Kind == health.Unassigned && p.Severity == health.Warning || removed[p.Table] ||
			p.Code == connectors.CodeChangesMissed && !p.ByLeader || p.Code == connectors.CodeAnswersDiffer ||
			p.Code == connectors.CodeTruncationOmitted ||
			o.matchesElsewhere(m, p) || o.isAnswered(m, p)
	})
}

// answerWarnings returns the known differences between the answers of copies and sources. These copies
// have all rows, so the warnings change no state.
func (o Observation) answerWarnings() (warnings []api.PipelineProblem) {
	for _, m := range o.With(api.RoleTarget) {
		for _, p := range o.Reports[m.Name].Problems {
			if p.Code == connectors.CodeAnswersDiffer {
				warnings = append(warnings, o.ProblemOf(m, p))
			}
		}
	}
	return warnings
}

// matchesElsewhere reports whether a join or sum misses a table that another source has. Such a
// step runs once for each source.
func (o Observation) matchesElsewhere(step stored.Member, p health.Problem) bool {
	same := func(other health.Problem) bool { return other.Message == p.Message }
	return p.Code == connectors.CodeNoMatch && definition.KeepsState(step.Config) &&
		slices.ContainsFunc(o.With(api.RoleStep), func(m stored.Member) bool {
			return m.Config[definition.KeyJoinTable] == step.Config[definition.KeyJoinTable] &&
				m.Config[definition.KeySumTable] == step.Config[definition.KeySumTable] &&
				!slices.ContainsFunc(o.Reports[m.Name].Problems, same)
		})
}

// ProblemOf words a connector's problem for the pipeline's user.
func (o Observation) ProblemOf(m stored.Member, p health.Problem) api.PipelineProblem {
	retries := func(t api.TaskProgress) bool { return t.RetryAtUnixMS > 0 || t.State == "RESTARTING" }
	if p.Kind == health.Failed && slices.ContainsFunc(o.Reports[m.Name].Tasks, retries) {
		p.Severity = health.Warning
		p.Fix = "The pipeline retries by itself, and continues when the cause has ended."
		if fix := (health.Advisor{Pipeline: o.Spec.Name}).Fix(connectors.Finding{Action: p.Action}); fix != "" {
			p.Fix += " If it does not end, " + fix
		}
	}
	if p.Code == connectors.CodeTaskFailed {
		p.Fix += outputAdvice(o.Pipeline, m)
	}
	if p.Code == connectors.CodeRecordsLost && p.Action == connectors.ActionReset && o.GetsReplaced(m) {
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
	if IsPendingRepair(p) && o.asks() {
		p.Fix = "Answer the copies that wait for a confirmation."
	}
	if IsPendingRepair(p) && o.IsPaused() {
		p.Fix = o.ResumeCommand()
	}
	if p.Code == connectors.CodeStepFails && p.Fix != "" { // a table that catches up needs no fix
		p.Fix += functionAdvice(o.Pipeline, m)
	}
	if p.Kind == health.Failed && contracts.IsHold(p.Code) {
		p.Fix = contracts.Advice(p.Code, o.Spec.Name, "TABLE")
	}
	p.Message = messageOf(o.Pipeline, m, p)
	problem := o.wordingOf(m).WordProblem(api.PipelineProblem{
		Severity: p.Severity, Code: string(p.Code), Action: string(p.Action), Part: m.Part, Table: p.Table,
		Message: p.Message, Fix: p.Fix, Keys: strings.Join(o.exampleKeys(m, p), "; "),
		EndedTask: p.Kind == health.Failed,
	}, p.Mentions)
	problem.Fix = LimitToTarget(problem.Fix, o.TargetOf(m))
	return problem
}

// problems returns the problems that make the pipeline degraded or failed, and that become incidents.
// "pipeline wait" and the controller see only Concerns. A warning that changes no state belongs in
// FullStatus.
func (o Observation) problems() []api.PipelineProblem {
	problems := []api.PipelineProblem{}
	for _, m := range o.Members {
		if m.State != stored.Running && !o.IsPaused() {
			problems = append(problems, api.PipelineProblem{
				Severity: api.SeverityWarning, Code: string(connectors.CodeConnectorPaused), Part: m.Part, Fix: o.ResumeCommand(),
				Message: SubjectOf(o.Pipeline, m) + " is paused or stopped.",
			})
		}
		for _, p := range o.Concerns(m) {
			problem := o.ProblemOf(m, p)
			for _, problem.Part = range o.partsOf(m, p) {
				problems = append(problems, problem)
			}
		}
	}
	return problems
}

// idleSteps reports the patterns that match no table. After a rename, a table's rows would bypass a
// step, or miss a target.
func (o Observation) idleSteps(tables []api.PipelineTable) (problems []api.PipelineProblem) {
	if len(tables) == 0 || !o.AllRun() || !o.allConnected(tables) {
		return nil
	}
	check := func(part, effect string, patterns []string) {
		for _, pattern := range patterns {
			matches := definition.Matcher(pattern)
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
		check(definition.NameOf(t), "miss the target", t.Tables)
		for _, step := range o.Route("", definition.NameOf(t)) {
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

// ShowWarnings adds the warnings of chores to a status.
func ShowWarnings(status *api.PipelineStatus, warnings []api.PipelineProblem) {
	for _, w := range warnings {
		if w.Severity == api.SeverityNote {
			status.Notes = append(status.Notes, w.Part+": "+w.Message+" Fix: "+w.Fix)
		} else {
			status.Problems = append(status.Problems, w)
		}
	}
}

// DescribeProblem words a problem and its fix on one line.
func DescribeProblem(p api.PipelineProblem) string {
	if p.Fix == "" {
		return p.Part + ": " + p.Message
	}
	message := p.Message
	if !strings.HasSuffix(message, "?") {
		message = strings.TrimSuffix(message, ".") + "."
	}
	return p.Part + ": " + message + " Fix: " + p.Fix
}
