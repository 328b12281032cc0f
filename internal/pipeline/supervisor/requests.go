package supervisor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/pipeline/control"
)

const (
	// A user's repair ends after attemptsMax jobs without a result, or after haltMax without changes.
	// The supervisor then continues it in the background.
	attemptsMax = 4
	haltMax     = time.Minute
)

// ErrStopped means that the node no longer leads, or that the pipeline was deleted.
var ErrStopped = errors.New("the leader has changed, or the pipeline was deleted; repeat the request")

// Check evaluates a barrier with the present facts. A user may have corrected a wrong copy, so those
// that were last compared before since are compared again.
func (s *Supervisor) Check(b control.Barrier, since time.Time) control.Arrival {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.advance() {
		return control.Arrival{Pending: control.Start}
	}
	stale := s.copies.Select(func(_ control.ID, c control.Copy) bool { return c.AwaitsUser() })
	s.commit(s.copies.Apply(control.Input{Doubted: since}, time.Now(), stale...))
	return s.copies.Check(b)
}

// Refresh steps the copies with the present facts.
func (s *Supervisor) Refresh() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.advance()
}

// Read calls a function with the states of the copies. It must neither change nor keep them.
func (s *Supervisor) Read(read func(*control.Pipeline)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	read(s.copies)
}

// Tell steps a copy with the result of a user's comparison, or with a doubt.
func (s *Supervisor) Tell(id control.ID, in control.Input) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.commit(s.copies.Apply(in, time.Now(), id))
}

// Request applies a user's command to the copies that choose returns, and waits until it is durable.
func (s *Supervisor) Request(
	ctx context.Context, request control.Request, choose func(*control.Pipeline) ([]control.ID, error),
) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.advance() {
		return ErrStopped
	}
	ids, err := choose(s.copies)
	if err != nil {
		return err
	}
	s.commit(s.copies.Apply(control.Input{Request: request}, time.Now(), ids...))
	for _, id := range ids {
		for !s.journal.isStored(id) {
			if err := s.awaitStep(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitStep releases the lock until the copies have been stepped again.
func (s *Supervisor) awaitStep(ctx context.Context) error {
	stepped := s.stepped
	s.waiters++
	defer func() { s.waiters-- }()
	s.endRest()
	s.mu.Unlock()
	defer s.mu.Lock()
	select {
	case <-stepped:
		return nil
	case <-s.stopped:
		return ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Repair confirms the work on those of some copies that are wrong, and returns when it has ended.
// Meanwhile, work carries out their jobs in place of the lanes, and must report each task.
func (s *Supervisor) Repair(ctx context.Context, ids []control.ID, work func(*Job, []control.Task)) error {
	job := &Job{s: s, orders: map[control.ID]uint64{}}
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		maps.DeleteFunc(s.lanes.reserved, func(_ control.ID, owner *Job) bool { return owner == job })
	}()
	err := s.Request(ctx, control.Confirm, func(p *control.Pipeline) ([]control.ID, error) {
		ids = slices.DeleteFunc(slices.Clone(ids), func(id control.ID) bool { return p.Copy(id).Cause == "" })
		for _, id := range ids {
			s.lanes.reserved[id] = job
		}
		return ids, nil
	})
	for err == nil {
		var tasks []control.Task
		if tasks, err = s.awaitTasks(ctx, job, ids); len(tasks) == 0 {
			break
		}
		work(job, tasks)
		err = ctx.Err()
	}
	return err
}

// awaitTasks returns the next jobs of a user's repair, or none when it has ended.
func (s *Supervisor) awaitTasks(ctx context.Context, job *Job, ids []control.ID) (tasks []control.Task, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for advanced := time.Now(); !s.isStopped(); {
		var obstacle error
		waits := false
		for _, id := range ids {
			switch c := s.copies.Copy(id); {
			case c.Answer != control.Confirm:
			case c.Attempts >= attemptsMax:
				obstacle = fmt.Errorf("table %s cannot be compared now; its repair continues in the background", id.Table)
			case s.copies.AwaitsGroup(id):
				obstacle = fmt.Errorf("the reload of table %s waits for the confirmation of another copy that it writes",
					id.Table)
			case s.copies.IsHalted(id):
				obstacle = fmt.Errorf("table %s gets no changes; its repair continues when it does", id.Table)
				waits = waits || time.Since(advanced) < haltMax
			case c.Order.IsJob() && s.lanes.reserved[id] == job:
				tasks = append(tasks, control.Task{ID: id, Copy: c})
			default:
				waits, advanced = true, time.Now()
			}
		}
		if len(tasks) > 0 {
			return tasks, nil
		}
		if !waits {
			return nil, obstacle
		}
		if err := s.awaitStep(ctx); err != nil {
			return nil, err
		}
	}
	return nil, ErrStopped
}
