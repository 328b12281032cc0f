package state

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// The history is part of the state, so a change and its entry are stored together or not at all. These limits keep it
// from growing without end: the oldest entries go first.
const (
	historyMax      = 2000
	historyBytesMax = 4 << 20
)

// History returns what users changed, oldest first. Nobody may change the entries.
func (s *State) History() []*commandv1.Change { return s.history }

// earlier is what a command may change, as it was before.
type earlier struct {
	connector *Connector
	function  *commandv1.Function
	drained   bool
}

// before looks at what a user's command is about to change.
func (s *State) before(c *commandv1.Command) (e earlier) {
	if c.Author == nil {
		return e
	}
	switch k := c.GetKind().(type) {
	case *commandv1.Command_PutConnector:
		e.connector = s.connectors[k.PutConnector.Name]
	case *commandv1.Command_DeleteConnector:
		e.connector = s.connectors[k.DeleteConnector.Name]
	case *commandv1.Command_SetTargetState:
		e.connector = s.connectors[k.SetTargetState.Name]
	case *commandv1.Command_PutFunction:
		e.function = s.functions[k.PutFunction.GetFunction().GetName()]
	case *commandv1.Command_DeleteFunction:
		e.function = s.functions[k.DeleteFunction.Name]
	case *commandv1.Command_SetDrain:
		e.drained = s.drained[k.SetDrain.Node]
	}
	return e
}

// record adds a user's command to the history, if it changed something.
func (s *State) record(c *commandv1.Command, was earlier, r Result) {
	if c.Author == nil || r.Err != nil {
		return
	}
	for _, change := range changesOf(c, was, r) {
		change.Index, change.AtUnixMs, change.Author = r.Index, c.ProposedUnixMs, c.Author
		s.addHistory(change)
	}
}

func changesOf(c *commandv1.Command, was earlier, r Result) []*commandv1.Change {
	one := func(x *commandv1.Change) []*commandv1.Change { return []*commandv1.Change{x} }
	if change := pipelineChange(c); change != nil {
		return one(change)
	}
	switch k := c.GetKind().(type) {
	case *commandv1.Command_PutConnector:
		now := r.Connector
		switch {
		case was.connector == nil:
			return one(&commandv1.Change{
				Kind: commandv1.ChangeKind_CHANGE_KIND_CREATED, Name: now.Name, After: now.Config, StateAfter: now.Target,
			})
		case !maps.Equal(was.connector.Config, now.Config):
			return one(&commandv1.Change{
				Kind: commandv1.ChangeKind_CHANGE_KIND_CONFIG, Name: now.Name, Before: was.connector.Config, After: now.Config,
			})
		}
	case *commandv1.Command_DeleteConnector:
		return one(&commandv1.Change{
			Kind: commandv1.ChangeKind_CHANGE_KIND_DELETED, Name: k.DeleteConnector.Name,
			Before: was.connector.Config, StateBefore: was.connector.Target,
		})
	case *commandv1.Command_SetTargetState:
		if was.connector.Target != k.SetTargetState.State {
			return one(&commandv1.Change{
				Kind: commandv1.ChangeKind_CHANGE_KIND_STATE, Name: k.SetTargetState.Name,
				StateBefore: was.connector.Target, StateAfter: k.SetTargetState.State,
			})
		}
	case *commandv1.Command_Assign:
		return restarts(k.Assign)
	case *commandv1.Command_PutFunction:
		before, after := summary(was.function), summary(r.Function)
		if !maps.Equal(before, after) {
			return one(&commandv1.Change{
				Kind: commandv1.ChangeKind_CHANGE_KIND_FUNCTION, Name: r.Function.Name, Before: before, After: after,
			})
		}
	case *commandv1.Command_DeleteFunction:
		return one(&commandv1.Change{
			Kind: commandv1.ChangeKind_CHANGE_KIND_FUNCTION_DELETED, Name: k.DeleteFunction.Name, Before: summary(was.function),
		})
	case *commandv1.Command_SetDrain:
		kind := commandv1.ChangeKind_CHANGE_KIND_UNDRAINED
		if k.SetDrain.Drained {
			kind = commandv1.ChangeKind_CHANGE_KIND_DRAINED
		}
		if was.drained != k.SetDrain.Drained {
			return one(&commandv1.Change{Kind: kind, Name: k.SetDrain.Node})
		}
	case *commandv1.Command_RemoveNode:
		return one(&commandv1.Change{Kind: commandv1.ChangeKind_CHANGE_KIND_NODE_REMOVED, Name: k.RemoveNode.Id})
	case *commandv1.Command_NoteChange:
		return one(&commandv1.Change{Kind: k.NoteChange.Kind, Name: k.NoteChange.Name, Detail: k.NoteChange.Detail})
	}
	return nil
}

// restarts makes one change of the units of each connector that a user restarts: only users' commands come here.
func restarts(a *commandv1.Assign) (out []*commandv1.Change) {
	tasks := map[string][]string{}
	for _, x := range a.Assignments {
		what := "connector"
		if n := x.GetUnit().GetTask(); n != PlanningHalf {
			what = "task " + strconv.Itoa(int(n))
		}
		tasks[x.GetUnit().GetConnector()] = append(tasks[x.GetUnit().GetConnector()], what)
	}
	for _, name := range slices.Sorted(maps.Keys(tasks)) {
		detail := strings.Join(tasks[name], ", ")
		if n := len(tasks[name]); n > 5 {
			detail = fmt.Sprintf("%d tasks", n)
		}
		out = append(out, &commandv1.Change{Kind: commandv1.ChangeKind_CHANGE_KIND_RESTARTED, Name: name, Detail: detail})
	}
	return out
}

// summary is what the history tells of a function: which version works, and how it is tried and scaled. The settings
// of versions never change and are not in it.
func summary(f *commandv1.Function) map[string]string {
	if f == nil {
		return nil
	}
	out := maps.Clone(f.Scale)
	if out == nil {
		out = map[string]string{}
	}
	out["current"] = f.Current
	versions := make([]string, len(f.Versions))
	for i, v := range f.Versions {
		versions[i] = v.Version
	}
	out["versions"] = strings.Join(versions, ", ")
	if f.Trial != nil {
		out["shadow"] = f.Trial.Version
	}
	if f.Canary != nil && f.Canary.Share > 0 {
		out["canary"] = fmt.Sprintf("%s: %d.%02d %%", f.Canary.Version, f.Canary.Share/100, f.Canary.Share%100)
	}
	return out
}

// addHistory appends an entry and drops the oldest ones beyond the limits. What was handed out stays as it is.
func (s *State) addHistory(c *commandv1.Change) {
	s.history = append(s.history, c)
	s.historyBytes += sizeOf(c)
	for len(s.history) > 1 && (len(s.history) > historyMax || s.historyBytes > historyBytesMax) {
		s.historyBytes -= sizeOf(s.history[0])
		s.history = s.history[1:]
	}
}

// sizeOf counts the text of an entry: a function of the log, which the size of its encoding need not be.
func sizeOf(c *commandv1.Change) int {
	n := len(c.Name) + len(c.Detail)
	for _, m := range []map[string]string{c.Before, c.After} {
		for k, v := range m {
			n += len(k) + len(v)
		}
	}
	return n
}
