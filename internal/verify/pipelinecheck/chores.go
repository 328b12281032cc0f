package pipelinecheck

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

// upkeep is one run of a chore for a pipeline.
type upkeep struct {
	*Service
	pipeline   *stored.Pipeline
	supervisor *supervisor.Supervisor
}

// Chores returns the periodic work on a pipeline's targets.
func (s *Service) Chores(name string) []supervisor.Chore {
	chore := func(pause time.Duration, run func(upkeep, context.Context)) supervisor.Chore {
		c := supervisor.Chore{Pause: pause, EndsWithRevision: true}
		c.Run = func(ctx context.Context, sup *supervisor.Supervisor) {
			if p, err := s.cluster.Pipeline(name); err == nil {
				run(upkeep{Service: s, pipeline: p, supervisor: sup}, ctx)
			}
		}
		return c
	}
	return []supervisor.Chore{
		chore(time.Second, upkeep.followSchemas), chore(probesEvery, upkeep.probeCopies),
		chore(schemaPause, upkeep.releaseSuspended), chore(time.Second, upkeep.forgetOnEachChange),
		chore(time.Second, upkeep.unblockTables),
	}
}

// forgetOnEachChange deletes the results of replaced connectors, and waits for the pipeline's next change.
func (w upkeep) forgetOnEachChange(ctx context.Context) {
	isReplaced := func(connector string) bool {
		return !slices.ContainsFunc(w.pipeline.Members, func(m stored.Member) bool { return m.Name == connector })
	}
	w.forget(func(e entry) bool {
		return e.Pipeline == w.pipeline.Spec.Name && (isReplaced(e.Proof.Sink) || isReplaced(e.Proof.Source))
	})
	<-ctx.Done()
}
