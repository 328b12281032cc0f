package reconcile

import (
	"slices"

	"github.com/millrace/millrace/coordinator/state"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// Feed makes of the state what the session of a worker sends: the whole set that it is to run, and from then on what has changed in it. A
// thousand changes of a set of a thousand units would be a million units otherwise. A Feed belongs to one goroutine.
type Feed struct {
	Worker string
	// Grants are added to the functions of the tasks. The caller replaces them before Next.
	Grants Grants

	sent  map[state.UnitID]sight // nil: nothing yet
	round uint64
}

// sight is all that an assignment is made of, as the worker saw it last. Connectors, functions and lists of voids are immutable, so it is enough to compare which
// ones they are.
type sight struct {
	epoch     uint64
	connector *state.Connector
	voids     []state.Void
	deaths    *commandv1.Deaths
	function  *commandv1.Function
	grant     *clusterv1.Function
	round     uint64
	pipeline  string // it never changes, so Next looks it up only for a message
}

// Next returns what to send; nil: nothing is new. Units that are claimed for another worker count as gone.
func (f *Feed) Next(s *state.State, claimed func(state.Assignment) bool) *clusterv1.Assignments {
	first := f.sent == nil
	if first {
		f.sent = map[state.UnitID]sight{}
	}
	f.round++
	out := &clusterv1.Assignments{Index: s.Index(), Change: !first}
	units := 0
	s.Owned(f.Worker, func(a state.Assignment) {
		c, ok := s.Connector(a.Unit.Connector)
		if !ok || !due(c, a) || claimed(a) {
			return
		}
		units++
		now := sight{a.Epoch, c, s.Voids(c.Name), s.Deaths(a.Unit), functionOf(s, c), f.Grants[a.Unit], f.round, ""}
		was, known := f.sent[a.Unit]
		f.sent[a.Unit] = now
		if !known || was.epoch != now.epoch || was.connector != now.connector || was.deaths != now.deaths ||
			was.function != now.function || was.grant != now.grant ||
			!slices.Equal(was.voids, now.voids) {
			now.pipeline = s.PipelineOf(c.Name)
			out.Assignments = append(out.Assignments, message(c, a, now))
		}
	})
	if len(f.sent) > units {
		for u, seen := range f.sent {
			if seen.round != f.round {
				delete(f.sent, u)
				out.Removed = append(out.Removed, &clusterv1.Unit{Connector: u.Connector, Task: u.Task})
			}
		}
	}
	if !first && len(out.Assignments) == 0 && len(out.Removed) == 0 {
		return nil
	}
	return out
}

// Owns reports whether a worker is to run a unit now.
func Owns(s *state.State, worker string, u state.UnitID) bool {
	a, _ := s.Assignment(u)
	c, ok := s.Connector(u.Connector)
	return ok && a.Worker == worker && due(c, a)
}

// due reports whether the worker is to run the unit now. One that is on its way out, or waits for its new epoch, is not: the old config must not run under
// the new one's name.
func due(c *state.Connector, a state.Assignment) bool {
	return a.Unit.Task == state.PlanningHalf || int(a.Unit.Task) < len(c.TaskConfigs) && a.Epoch >= c.Generation
}

// functionOf is the function that a connector's config names; nil: it names none.
func functionOf(s *state.State, c *state.Connector) *commandv1.Function {
	name, _ := state.FunctionOf(c.Config)
	f, _ := s.Function(name)
	return f
}

func message(c *state.Connector, a state.Assignment, of sight) *clusterv1.Assignment {
	x := &clusterv1.Assignment{
		Unit: &clusterv1.Unit{Connector: a.Unit.Connector, Task: a.Unit.Task}, Epoch: a.Epoch,
		TargetState: clusterv1.TargetState(c.Target), Config: c.Config, ConfigIndex: c.ConfigIndex, TaskCount: int32(len(c.TaskConfigs)),
	}
	if a.Unit.Task == state.PlanningHalf {
		x.PlanWanted = c.PlannedIndex != c.ConfigIndex && c.Target != commandv1.TargetState_TARGET_STATE_STOPPED
		return x
	}
	x.Config, x.TopicsSince = c.TaskConfigs[a.Unit.Task], c.TopicsSince
	x.HasOffsets, x.Pipeline = state.HasOffsets(c, of.voids), of.pipeline
	x.Suspected, x.Quarantine = suspected(of.deaths), quarantine(of.deaths)
	x.Function = functionMessage(of.function)
	if x.Function != nil && of.grant != nil {
		x.Function.Hosts, x.Function.Share = of.grant.Hosts, of.grant.Share
	}
	for _, v := range of.voids {
		x.VoidOffsets = append(x.VoidOffsets, &clusterv1.VoidOffset{Topic: v.Topic, Partition: v.Partition, Below: v.Below})
	}
	return x
}

func functionMessage(f *commandv1.Function) *clusterv1.Function {
	if f == nil {
		return nil
	}
	out := &clusterv1.Function{
		Name: f.Name, Current: versionMessage(f, f.Current), Scale: f.Scale, Shadow: versionMessage(f, f.GetTrial().GetVersion()), ShadowBeganUnixMs: f.GetTrial().GetBeganUnixMs(),
	}
	if f.Worked != f.Current {
		out.Fallback = versionMessage(f, f.Worked)
	}
	if c := f.Canary; c.GetShare() > 0 {
		out.Canary, out.CanaryShare, out.CanaryBeganUnixMs = versionMessage(f, c.Version), c.Share, c.BeganUnixMs
	}
	return out
}

func versionMessage(f *commandv1.Function, version string) *clusterv1.FunctionVersion {
	v := state.FunctionVersion(f, version)
	if v == nil {
		return nil
	}
	out := &clusterv1.FunctionVersion{Version: v.Version, Digest: v.Digest, Settings: v.Settings}
	if c := v.Code; c != nil {
		out.Code = &clusterv1.FunctionCode{Digest: c.Digest, Size: c.Size, File: c.File}
	}
	return out
}
