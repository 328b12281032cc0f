package watch

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/spread"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// spreader changes the number of tasks of the targets that have several sources. As with a shared
// load, the further tasks are not a part of the spec, and any change of the pipeline removes them.
type spreader struct {
	board *live.Board
	// policies are by the name of the sink.
	policies map[string]*spread.Policy
}

// run stores the pipeline if a sink should have another number of tasks.
func (s *spreader) run(ctx context.Context, service *Leader, o status.Observation) error {
	next, wanted, policies := *o.Pipeline, map[string]int{}, map[string]*spread.Policy{}
	next.Members = slices.Clone(next.Members)
	for i, m := range next.Members {
		if !m.HasSeveralSources() {
			continue
		}
		policies[m.Name] = s.policies[m.Name]
		if policies[m.Name] == nil {
			policies[m.Name] = &spread.Policy{}
		}
		facts := o.SpreadFacts(m, service.live.Workers())
		if tasks := policies[m.Name].Wanted(facts, time.Now()); tasks != facts.Tasks {
			next.Members[i], wanted[m.Name] = m.WithTasks(tasks), tasks
		}
	}
	s.policies = policies
	if len(wanted) == 0 {
		return nil
	}
	err := service.rollout.Modify(ctx, o.Spec.Name, func(*stored.Pipeline) error {
		return service.cluster.Store(ctx, &next, "")
	})
	if err != nil {
		return err
	}
	for name, tasks := range wanted {
		policies[name].Note(tasks, time.Now())
		s.board.KeepNotes(o.ReplacedValues(o.Member(name)), time.Now())
	}
	return nil
}
