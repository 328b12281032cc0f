package pipeline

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
	"github.com/millrace/millrace/internal/function/workload"
)

const (
	onSlowWait, onSlowQueue = "wait", "queue"
	// keySinkOrder is the key of order_by in a sink of events.
	keySinkOrder    = "order.by"
	orderColumnsMax = 16
	// shortestHold is how long a step must hold its task before the status names it.
	shortestHold = 3 * time.Second
)

// runsFunction reports whether the keys of a step are those of a user's function.
func runsFunction(keys settings) bool {
	own, _ := workload.FunctionKeys(keys)
	return own != nil
}

// checkCalls checks the fields of a step that only functions have.
func checkCalls(path string, s api.PipelineStep) error {
	keys := stepConfig("", s)
	switch isFunction := runsFunction(keys); {
	case s.OrderBy != nil && !isFunction:
		return invalid(path+".order_by", "only a function has this key; other steps keep the order of all changes")
	case s.OnSlow != "" && !isFunction:
		return invalid(path+".on_slow", "only a function has this key")
	}
	return cmp.Or(checkOrderBy(path, s.OrderBy, s.OnError),
		checkChoice(path+".on_slow", s.OnSlow, onSlowWait, onSlowQueue))
}

func checkOrderBy(path string, columns []string, onError string) error {
	if columns == nil {
		return nil
	}
	path += ".order_by"
	if onError == onErrorPark {
		return invalid(path, "with on_error: park, later rows would overtake a parked one; remove one of the two keys")
	}
	return cmp.Or(checkCount(path, len(columns), 1, orderColumnsMax), each(path, columns, checkColumn))
}

// checkOrder checks a target's order_by.
func (t target) checkOrder(path string) error {
	if t.OrderBy == nil {
		return nil
	}
	supported := t.Function != ""
	if plugin, ok := connectors.Lookup(t.endpoint.Class); ok && !supported && t.endpoint.Target.Events {
		_, supported = plugin.Spec.Lookup(keySinkOrder)
	}
	if !supported {
		return invalid(path+".order_by", "only functions and HTTP targets have this key; to sort a copy, use layout")
	}
	return checkOrderBy(path, t.OrderBy, t.OnError)
}

// hostedFunction is a user's function with the connector that runs it. A connector runs at most one.
type hostedFunction struct {
	workload.Settings
	host Member
	// label is that of the step, or the name of the target that is the function.
	label string
}

// hostedBy returns the function of a member, without its scale.
func (p *Pipeline) hostedBy(m Member) (f hostedFunction, ok bool) {
	keys, alias := workload.FunctionKeys(m.Config)
	f = hostedFunction{Settings: workload.Settings{Own: keys}, host: m, label: m.Part}
	if keys != nil && keys[transform.Destination] == "" {
		f.label = p.stepLabel(m, alias)
	}
	return f, keys != nil
}

func (s *Service) functionsOf(p *Pipeline) (functions []hostedFunction) {
	for _, m := range p.Members {
		if f, ok := p.hostedBy(m); ok {
			f.Scale = s.cluster.FunctionScale(f.Own[keyFunction])
			functions = append(functions, f)
		}
	}
	return functions
}

// wantsQueue reports whether the settings ask to queue the changes of a slow table.
func (f hostedFunction) wantsQueue() bool {
	policy := f.Own[transform.OnSlow]
	return policy == onSlowQueue || policy == "" && f.IsAuto()
}

// queueObstacle says why a connector cannot queue changes, after the word "because". It returns "" if
// it can. The task applies the same conditions when it opens the topic of parked changes.
func (f hostedFunction) queueObstacle() string {
	switch c := f.host.Config; {
	case f.host.Role == api.RoleTarget:
		return "it runs inside the target"
	case keepsState(c):
		return "it keeps state"
	case strings.EqualFold(c[config.ErrorsTolerance], "all"):
		return "it runs with errors.tolerance=all"
	case strings.EqualFold(c[config.ExactlyOnce], "disabled"):
		return "it runs with " + config.ExactlyOnce + "=disabled"
	case cmp.Or(c[config.TasksMax], "1") != "1":
		return "its source has several tasks"
	case c[config.ParkSecret] == "":
		return "an earlier release has created the pipeline, and no change of the definition has followed"
	}
	return ""
}

func (f hostedFunction) mayQueue() bool { return f.wantsQueue() && f.queueObstacle() == "" }

// queueingMembers returns the names of the connectors that may queue the changes of a slow table.
func (s *Service) queueingMembers(p *Pipeline) (names []string) {
	for _, f := range s.functionsOf(p) {
		if f.mayQueue() {
			names = append(names, f.host.Name)
		}
	}
	return names
}

// functionLoads returns the present work of the functions and HTTP targets.
func (o observation) functionLoads() (loads []api.PipelineFunction) {
	for _, m := range o.Members {
		load := workload.Sum(o.reports[m.Name].Tasks)
		if load == nil {
			continue
		}
		f, _ := o.hostedBy(m)
		if len(o.Spec.Sources) > 1 && o.isShared(m) {
			f.label += " of " + m.Part
		}
		loads = append(loads, api.PipelineFunction{Function: f.Own[keyFunction], Step: f.label, Load: *load})
	}
	return loads
}

// holdNote describes a shared step that delays all tables because it does not queue, or returns "".
func (o observation) holdNote(f hostedFunction) string {
	holdsAll := o.isShared(f.host) && o.runs(f.host) && slices.ContainsFunc(o.reports[f.host.Name].Tasks, isHeld)
	if !holdsAll || f.mayQueue() {
		return ""
	}
	note := fmt.Sprintf("%s: All tables wait for %s, which is slow.", f.host.Part, f.label)
	if f.host.Role == api.RoleSource {
		note += " The source cannot release its log meanwhile."
	}
	if obstacle := f.queueObstacle(); obstacle != "" {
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
