package pipeline

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

const choreEvery = time.Second

// chore identifies the origin of some warnings in a pipeline's status.
type chore int

const (
	changeChore chore = iota
	logChore
	trimChore
	paddingChore
	schemaChore
	savedChore
	choreCount
)

// chores returns the pipeline's periodic work. The work that can block does not delay the incidents.
func (w *watcher) chores() []supervisor.Chore {
	var logs logWatch
	var topics trimmer
	var replicas replicaWatch
	var padded paddingWatch
	var oldRows oldRowUpgrade
	var readers readersUpgrade
	var changed cachedPipeline
	sinks := spreader{board: w.board}
	keeper := savedKeeper{watcher: w, failed: map[string]time.Time{}}
	observed := func(run func(context.Context, *supervisor.Supervisor, observation)) supervisor.Chore {
		var cached cachedPipeline
		return supervisor.Chore{Pause: choreEvery, Run: func(ctx context.Context, sup *supervisor.Supervisor) {
			if p, err := cached.get(w.service, w.name); err == nil {
				run(ctx, sup, w.service.observe(p))
			}
		}}
	}
	return []supervisor.Chore{
		{Pause: choreEvery, Run: func(ctx context.Context, sup *supervisor.Supervisor) {
			p, err := changed.get(w.service, w.name)
			if err != nil || p.Changing() || len(w.board.warningsOf(changeChore)) > 0 {
				w.finishChange(ctx, sup)
			}
		}},
		observed(func(_ context.Context, sup *supervisor.Supervisor, o observation) {
			w.noteProblems(o)
			w.board.setOverdue(sup.Overdue())
		}),
		observed(keeper.run),
		observed(func(ctx context.Context, _ *supervisor.Supervisor, o observation) {
			if err := sinks.run(ctx, w.service, o); err != nil {
				w.log.Info("cannot change the number of a target's tasks yet", "err", err)
			}
		}),
		observed(func(ctx context.Context, _ *supervisor.Supervisor, o observation) {
			if err := w.service.removeSpareTasks(ctx, o); err != nil {
				w.log.Info("cannot remove the further tasks of the first load yet", "err", err)
			}
			if err := oldRows.run(ctx, w.service, o.Pipeline); err != nil {
				w.log.Info("cannot let the steps transform old rows yet", "err", err)
			}
			if err := readers.run(ctx, w.service, o, time.Now()); err != nil {
				w.log.Info("cannot let the sources pace their loads yet", "err", err)
			}
			if err := w.service.endReplays(ctx, o.Pipeline); err != nil {
				w.log.Debug("cannot check the progress of a replay", "err", err)
			}
			if err := topics.trimIfDue(ctx, w.service, o); err != nil && ctx.Err() == nil {
				w.log.Warn("cannot delete the records that all readers have passed", "err", err)
			}
			w.board.setWarnings(trimChore, topics.problems())
			if err := replicas.check(ctx, w.service.cluster, o, w.board, time.Now()); err != nil {
				w.log.Debug("cannot check the replicas of the topics", "err", err)
			}
			if err := padded.check(ctx, o.Pipeline, w.board, time.Now()); err != nil {
				w.log.Debug("cannot look for padded columns", "err", err)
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
	if err := w.service.FinishChange(ctx, w.name); err != nil && ctx.Err() == nil {
		problems = append(problems, api.PipelineProblem{
			Severity: api.SeverityWarning, Code: string(connectors.CodeConnectorPaused), Part: w.name, Message: err.Error(),
		})
		if !slices.Equal(problems, w.board.warningsOf(changeChore)) {
			w.log.Warn("cannot finish a change of the pipeline", "err", err)
		}
	}
	w.board.setWarnings(changeChore, problems)
}

// noteProblems records the problems of the connectors as incidents.
func (w *watcher) noteProblems(o observation) {
	status, now := o.status(), time.Now()
	status.Problems = o.withoutSecrets(append(status.Problems, w.board.allWarnings()...))
	w.board.changeHistory(func(h *history) {
		h.update(o.Spec, status, now)
		h.addReplacedSinks(o.Pipeline, now)
		h.addDiscards(o, now)
	})
}

// withoutSecrets removes the secrets of the members' configs from problems that will be stored.
func (p *Pipeline) withoutSecrets(problems []api.PipelineProblem) []api.PipelineProblem {
	for i := 0; i < len(p.Members) && len(problems) > 0; i++ {
		redactor := config.NewRedactor(p.Members[i].Config)
		for j := range problems {
			problems[j].Message = redactor.Error(errors.New(problems[j].Message)).Error()
		}
	}
	return problems
}
