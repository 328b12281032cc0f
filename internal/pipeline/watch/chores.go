package watch

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/incidents"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

const choreEvery = time.Second

// chores returns the pipeline's periodic work. The work that can block does not delay the incidents.
func (w *watcher) chores() []supervisor.Chore {
	var logs logWatch
	var topics trimmer
	var replicas replicaWatch
	corrections := corrector{watcher: w}
	brake := sourceBrake{watcher: w}
	freer := sourceFreer{watcher: w}
	var changed cachedPipeline
	sinks := spreader{board: w.board}
	keeper := savedKeeper{watcher: w, failed: map[string]time.Time{}}
	observed := func(run func(context.Context, *supervisor.Supervisor, status.Observation)) supervisor.Chore {
		var cached cachedPipeline
		return supervisor.Chore{Pause: choreEvery, Run: func(ctx context.Context, sup *supervisor.Supervisor) {
			if p, err := cached.get(w.service, w.name); err == nil {
				run(ctx, sup, w.service.live.Observe(p))
			}
		}}
	}
	return []supervisor.Chore{
		{Pause: choreEvery, Run: func(ctx context.Context, sup *supervisor.Supervisor) {
			p, err := changed.get(w.service, w.name)
			if err != nil || p.Changing() || len(w.board.WarningsOf(live.ChangeChore)) > 0 {
				w.finishChange(ctx, sup)
			}
		}},
		observed(func(_ context.Context, sup *supervisor.Supervisor, o status.Observation) {
			w.noteProblems(o)
			w.board.SetOverdue(sup.Overdue())
		}),
		observed(keeper.run),
		observed(corrections.run),
		observed(freer.run),
		observed(brake.run),
		observed(func(ctx context.Context, _ *supervisor.Supervisor, o status.Observation) {
			if err := sinks.run(ctx, w.service, o); err != nil {
				w.log.Info("cannot change the number of a target's tasks yet", "err", err)
			}
		}),
		observed(func(ctx context.Context, _ *supervisor.Supervisor, o status.Observation) {
			if err := w.service.rollout.RemoveSpareTasks(ctx, o); err != nil {
				w.log.Info("cannot remove the further tasks of the first load yet", "err", err)
			}
			if err := w.service.replays.EndReplays(ctx, o.Pipeline); err != nil {
				w.log.Debug("cannot check the progress of a replay", "err", err)
			}
			if err := topics.trimIfDue(ctx, w.service, o); err != nil && ctx.Err() == nil {
				w.log.Warn("cannot delete the records that all readers have passed", "err", err)
			}
			w.board.SetWarnings(live.TrimChore, topics.problems())
			if err := replicas.check(ctx, w.service.cluster, o, w.board, time.Now()); err != nil {
				w.log.Debug("cannot check the replicas of the topics", "err", err)
			}
			if err := logs.check(ctx, o, w.board, time.Now()); err != nil {
				w.log.Debug("cannot check the log of a source", "err", err)
			}
		}),
	}
}

// finishChange finishes a change of the definition that an earlier leader has begun.
func (w *watcher) finishChange(ctx context.Context, _ *supervisor.Supervisor) {
	var problems []api.PipelineProblem
	if err := w.service.rollout.FinishChange(ctx, w.name); err != nil && ctx.Err() == nil {
		problems = append(problems, api.PipelineProblem{
			Severity: api.SeverityWarning, Code: string(connectors.CodeConnectorPaused), Part: w.name,
			Message: configdef.PipelineText(err),
		})
		if !slices.Equal(problems, w.board.WarningsOf(live.ChangeChore)) {
			w.log.Warn("cannot finish a change of the pipeline", "err", err)
		}
	}
	w.board.SetWarnings(live.ChangeChore, problems)
}

// noteProblems records the problems of the connectors as incidents.
func (w *watcher) noteProblems(o status.Observation) {
	status, now := o.Status(), time.Now()
	status.Problems = withoutSecrets(o.Pipeline, append(status.Problems, w.board.AllWarnings()...))
	w.board.ChangeHistory(func(h *incidents.History) {
		h.Update(o.Spec, status, now)
		h.AddReplacedSinks(o.Pipeline, now)
		h.AddDiscards(o, now)
	})
}

// withoutSecrets removes the secrets of the members' configs from problems that will be stored.
func withoutSecrets(p *stored.Pipeline, problems []api.PipelineProblem) []api.PipelineProblem {
	for i := 0; i < len(p.Members) && len(problems) > 0; i++ {
		redactor := config.NewRedactor(p.Members[i].Config)
		for j := range problems {
			problems[j].Message = redactor.Error(errors.New(problems[j].Message)).Error()
		}
	}
	return problems
}

// cachedPipeline spares a periodic job the decoding of an unchanged pipeline. It is not safe for
// concurrent use.
type cachedPipeline struct {
	pipeline *stored.Pipeline
	index    uint64
}

// get is live.Pipelines.Get, but the caller must not change the result.
func (c *cachedPipeline) get(s *Leader, name string) (p *stored.Pipeline, err error) {
	cluster, ok := s.cluster.(live.IndexedCluster)
	if !ok {
		return s.live.Get(name)
	}
	if index := cluster.Index(); c.pipeline == nil || index != c.index {
		c.index = index
		c.pipeline, err = s.live.Get(name)
	}
	return c.pipeline, err
}
