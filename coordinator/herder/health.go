package herder

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/telemetry/health"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// Problems returns the problems of a connector, or of all connectors if name is empty.
func (sr *StatusReader) Problems(name string) (*health.Report, error) {
	var all []*state.Connector
	if name == "" {
		sr.cluster.View(func(s *state.State) { all = s.Connectors() })
	} else {
		c, err := sr.cluster.connector(name)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	out := &health.Report{Problems: []health.Problem{}}
	for _, c := range all {
		out.Problems = append(out.Problems, sr.judge(c, sr.cluster.units(c))...)
	}
	return out, nil
}

func (sr *StatusReader) judge(c *state.Connector, units map[int32]unit) []health.Problem {
	in := health.Connector{
		Name: c.Name, Stopped: c.Target == commandv1.TargetState_TARGET_STATE_STOPPED, Tolerates: tolerates(c),
		Pipeline: sr.cluster.pipelineOf(c.Name),
	}
	for task := state.PlanningHalf; int(task) < len(c.TaskConfigs); task++ {
		u := units[task]
		in.Units = append(in.Units, health.Unit{Task: task, State: u.state, Status: u.s})
		if u.state == "UNASSIGNED" && in.Unplaceable == "" {
			in.Unplaceable = sr.cluster.nowhere(c)
		}
	}
	if p := sr.prover(); p != nil {
		in.Findings = p.Findings(c.Name)
	}
	return append(health.Judge(in), sr.emptyTables(c, units[0])...)
}

func tolerates(c *state.Connector) bool {
	return strings.EqualFold(strings.TrimSpace(c.Config[config.ErrorsTolerance]), "all")
}

// dataTrace returns a task's findings and rejected records as its trace, one on each line. Kafka
// Connect's status has no other place for them.
func dataTrace(problems []health.Problem, task int32) string {
	var b strings.Builder
	for _, p := range problems {
		if p.Task == task && p.LosesData() {
			b.WriteString(p.Message + " Fix: " + p.Fix + "\n")
		}
	}
	return b.String()
}

// dataProblem sums up in one line why a connector's output is incomplete. It returns "" if it is complete.
func dataProblem(problems []health.Problem) string {
	var messages []string
	for _, p := range problems {
		if p.LosesData() {
			messages = append(messages, p.Message)
		}
	}
	if len(messages) > 1 {
		return fmt.Sprintf("%s (and %d more)", messages[0], len(messages)-1)
	}
	return strings.Join(messages, "")
}
