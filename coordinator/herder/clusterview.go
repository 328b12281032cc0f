package herder

import (
	"strings"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api/fault"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// clusterReader is the part of Cluster that changes nothing.
type clusterReader interface {
	View(f func(*state.State))
	Statuses(connector string) map[int32]*clusterv1.UnitStatus
	WorkerAlive(id string) bool
	Info() *clusterv1.InfoResponse
}

// clusterView looks up connectors, functions and tasks in the Raft state and the workers' reports.
type clusterView struct{ clusterReader }

func (cv clusterView) connector(name string) (c *state.Connector, err error) {
	cv.View(func(s *state.State) { c, _ = s.Connector(name) })
	if c == nil {
		return nil, notFound(name)
	}
	return c, nil
}

func notFound(name string) error { return fault.New(fault.NotFound, "Connector %s not found", name) }

// unit is what is known of one unit: its assignment and its last status, if that is of the assignment's epoch.
type unit struct {
	state  string
	worker string
	rest   string
	epoch  uint64
	s      *clusterv1.UnitStatus
}

func (cv clusterView) units(c *state.Connector) map[int32]unit {
	statuses := cv.Statuses(c.Name)
	out := map[int32]unit{}
	cv.View(func(s *state.State) {
		look := func(task int32) {
			a, _ := s.Assignment(state.UnitID{Connector: c.Name, Task: task})
			u := unit{state: "UNASSIGNED", worker: a.Worker, epoch: a.Epoch}
			if n, ok := s.Node(a.Worker); ok {
				u.rest = n.RestAddr
			}
			st := statuses[task]
			if a.Worker != "" && st != nil && st.Epoch == a.Epoch && cv.WorkerAlive(a.Worker) {
				u.s = st
				u.state = strings.TrimPrefix(st.State.String(), "STATE_")
			}
			if task == state.PlanningHalf && u.s != nil && u.state == "RUNNING" {
				// A planning half follows its target state.
				u.state = strings.TrimPrefix(c.Target.String(), "TARGET_STATE_")
			}
			out[task] = u
		}
		look(state.PlanningHalf)
		for i := range c.TaskConfigs {
			look(int32(i))
		}
	})
	return out
}
