package pipelinecheck

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// endTime bounds the removal of a cut-over's stored request.
const endTime = 10 * time.Second

// FinishCutovers starts the cut-overs again that an earlier leader has not ended, and returns at
// once. A node calls it at the start of each term.
func (s *Service) FinishCutovers(ctx context.Context) {
	for _, p := range s.cluster.Pipelines() {
		if p.CutoverRequest == nil {
			continue
		}
		log := s.cluster.Log.With("pipeline", p.Spec.Name)
		if c, err := s.StartCheck(ctx, p.Spec.Name, *p.CutoverRequest); err != nil {
			log.Warn("cannot finish an interrupted cut-over; run it again", "err", err)
		} else {
			log.Info("finishing an interrupted cut-over", "check", c.ID)
		}
	}
}

// runningCutover returns the cut-over that already serves a check's request, or nil. A client that
// repeats its request to a new leader then gets the result of FinishCutovers. It needs the lock.
func (s *Service) runningCutover(c *check) *check {
	for _, o := range s.checks {
		running := o.in.Cutover && !o.out.Done
		if running && o.pipeline == c.pipeline && reflect.DeepEqual(o.in, c.in) {
			return o
		}
	}
	return nil
}

// beginSwitch stores the request for later leaders, and closes the copies to other connectors.
func (r *checkRun) beginSwitch(ctx context.Context) error {
	marked := *r.pipeline
	marked.CutoverRequest = &r.in
	if err := r.cluster.MarkCutover(ctx, &marked); err != nil {
		return err
	}
	return r.recordCutover(ctx, guard.CuttingOver)
}

func (r *checkRun) recordCutover(ctx context.Context, step guard.OwnerState) error {
	for _, m := range r.pipeline.With(api.RoleTarget) {
		if !takesCutover(m) {
			continue
		}
		if err := m.RecordCutover(ctx, step); err != nil {
			return fmt.Errorf("cannot record the cut-over in target %s; run it again: %w", m.Part, err)
		}
	}
	return nil
}

// endSwitch removes the stored request, unless the end of the term has interrupted the run. A
// cut-over that has failed, or that a user has stopped, must not start again days later.
func (r *checkRun) endSwitch(ctx context.Context, result error) error {
	name := r.pipeline.Spec.Name
	if _, err := r.service.Check(name, r.out.ID); err != nil { // StopChecks has forgotten it
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endTime)
	defer cancel()
	for _, p := range r.cluster.Pipelines() {
		if p.Spec.Name != name || p.CutoverRequest == nil {
			continue
		}
		if result != nil { // the client may be gone
			r.cluster.Log.Warn("a cut-over has failed", "pipeline", name, "err", r.explain(result))
		}
		ended := *p
		ended.CutoverRequest = nil
		if err := r.cluster.MarkCutover(ctx, &ended); err != nil {
			return fmt.Errorf("cannot store the end of the cut-over; run it again: %w", err)
		}
	}
	return nil
}
