package rollout

import (
	"context"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// RemoveSpareTasks stores the pipeline without the tasks that it no longer needs.
func (s *Runner) RemoveSpareTasks(ctx context.Context, o status.Observation) error {
	names := o.WithSpareTasks()
	if len(names) == 0 {
		return nil
	}
	next := *o.Pipeline
	next.Members = slices.Clone(next.Members)
	for i, m := range next.Members {
		if slices.Contains(names, m.Name) {
			next.Members[i].Config = maps.Clone(m.Config)
			delete(next.Members[i].Config, config.TasksMax)
		}
	}
	return s.Modify(ctx, o.Spec.Name, func(*stored.Pipeline) error {
		return s.cluster.Store(ctx, &next, "end of the shared load")
	})
}
