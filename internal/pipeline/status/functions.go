package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/workload"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// shortestHold is how long a step must hold its task before the status names it.
const shortestHold = 3 * time.Second

// HostedFunction is a user's function with the connector that runs it. A connector runs at most one.
type HostedFunction struct {
	workload.Settings
	Host stored.Member
	// Label is that of the step, or the name of the target that is the function.
	Label string
}

// HostedBy returns the function of a member, without its scale.
func HostedBy(p *stored.Pipeline, m stored.Member) (f HostedFunction, ok bool) {
	keys, alias := workload.FunctionKeys(m.Config)
	f = HostedFunction{Own: keys, Host: m, Label: m.Part}
	if keys != nil && keys[transform.Destination] == "" {
		f.Label = p.StepLabel(m, alias)
	}
	return f, keys != nil
}

// WantsQueue reports whether the settings ask to queue the changes of a slow table.
func (f HostedFunction) WantsQueue() bool {
	policy := f.Own[transform.OnSlow]
	return policy == definition.OnSlowQueue || policy == "" && f.IsAuto()
}

// QueueObstacle says why a connector cannot queue changes, after the word "because". It returns "" if
// it can. The task applies the same conditions when it opens the topic of parked changes.
func (f HostedFunction) QueueObstacle() string {
	switch c := f.Host.Config; {
	case f.Host.Role == api.RoleTarget:
		return "it runs inside the target"
	case definition.KeepsState(c):
		return "it keeps state"
	case strings.EqualFold(c[config.ErrorsTolerance], "all"):
		return "it runs with errors.tolerance=all"
	case strings.EqualFold(c[config.ExactlyOnce], "disabled"):
		return "it runs with " + config.ExactlyOnce + "=disabled"
	case cmp.Or(c[config.TasksMax], "1") != "1":
		return "its source has several tasks"
	}
	return ""
}

// MayQueue reports whether the changes of a slow table can queue in Kafka.
func (f HostedFunction) MayQueue() bool { return f.WantsQueue() && f.QueueObstacle() == "" }

// functionLoads returns the present work of the functions and HTTP targets.
func (o Observation) functionLoads() (loads []api.PipelineFunction) {
	for _, m := range o.Members {
		load := workload.Sum(o.Reports[m.Name].Tasks)
		if load == nil {
			continue
		}
		f, _ := HostedBy(o.Pipeline, m)
		if len(o.Spec.Sources) > 1 && o.IsShared(m) {
			f.Label += " of " + m.Part
		}
		loads = append(loads, api.PipelineFunction{Function: f.Own[definition.KeyFunction], Step: f.Label, Load: *load})
	}
	return loads
}

// holdNote describes a shared step that delays all tables because it does not queue, or returns "".
func (o Observation) holdNote(f HostedFunction) string {
	holdsAll := o.IsShared(f.Host) && o.Runs(f.Host) && slices.ContainsFunc(o.Reports[f.Host.Name].Tasks, isHeld)
	if !holdsAll || f.MayQueue() {
		return ""
	}
	note := fmt.Sprintf("%s: All tables wait for %s, which is slow.", f.Host.Part, f.Label)
	if f.Host.Role == api.RoleSource {
		note += " The source cannot release its log meanwhile."
	}
	if obstacle := f.QueueObstacle(); obstacle != "" {
		return note + " The step cannot queue its changes, because " + obstacle + "."
	}
	note += " To let the other tables continue, give the step on_slow: queue with millrace apply"
	if f.Own[transform.OnSlow] == "" {
		note += ", or " + f.AutoAdvice()
	}
	return note
}

// isHeld reports whether a whole task has waited for its function for a noticeable time.
func isHeld(task api.TaskProgress) bool {
	return slices.ContainsFunc(task.WaitingTables, func(w api.WaitingTable) bool {
		return w.Table == "" && w.LagMS >= shortestHold.Milliseconds()
	})
}

// adviseOnFunction adds the command that repeats a failure to the problems of a member with a function.
func adviseOnFunction(p *stored.Pipeline, m stored.Member, problems []health.Problem) {
	f, hasFunction := HostedBy(p, m)
	for i := range problems {
		problem := &problems[i]
		isFailure := problem.Code == connectors.CodeStepFails || problem.Code == connectors.CodeRowsParked
		if !hasFunction || !isFailure {
			continue
		}
		name := cmp.Or(f.Own[definition.KeyFunction], f.Label)
		command := shell.Command("millrace function dev --failed --pipeline", p.Spec.Name)
		switch mayBeFunction, mayBeOther := suspectsOf(p, m, problem.Table); {
		case mayBeFunction && mayBeOther:
			problem.Fix += fmt.Sprintf("\nIf the failed step is %s, function %s, this runs the code in the current "+
				"folder on the change: %s", f.Label, name, command)
		case mayBeFunction:
			problem.Fix += "\nTo run the code in the current folder on the change on which function " + name +
				" has failed: " + command
		}
	}
}

// outputAdvice returns a line with the command that shows the output of a member's function, or "".
func outputAdvice(p *stored.Pipeline, m stored.Member) string {
	f, _ := HostedBy(p, m)
	name := f.Own[definition.KeyFunction]
	if name == "" {
		return ""
	}
	return "\nIf function " + name + " is the cause, this shows its output: " +
		shell.Command("millrace function logs", name)
}

// suspectsOf reports whether a member's function gets a table, and whether a mapping does.
// A problem does not tell which step has failed.
func suspectsOf(p *stored.Pipeline, m stored.Member, table string) (function, other bool) {
	_, function = m.TargetFunctionPrefix()
	for _, step := range p.StepsIn(m) {
		if table != "" && !step.Applies(table) {
			continue
		}
		isMapping := step.Mapping != ""
		function, other = function || !isMapping, other || isMapping
	}
	return function || !other, other // an earlier step may have renamed the table
}
