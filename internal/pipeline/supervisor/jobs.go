package supervisor

import (
	"context"
	"maps"
	"time"

	"github.com/millrace/millrace/internal/pipeline/control"
)

const (
	// roundPause separates two routine batches of a lane, each of which reads the sources' catalogs.
	roundPause = 10 * time.Second
	// failurePause follows a batch that has reported nothing.
	failurePause = time.Second
)

// lanes tracks which job has which orders.
type lanes struct {
	busy map[control.Lane]*Job
	// routineAt and anyAt have the earliest start of each lane's next routine batch, and of any batch.
	routineAt, anyAt map[control.Lane]time.Time
	// reserved has the copies whose orders only a user's job may take.
	reserved map[control.ID]*Job
}

func newLanes() lanes {
	return lanes{
		busy: map[control.Lane]*Job{}, reserved: map[control.ID]*Job{},
		routineAt: map[control.Lane]time.Time{}, anyAt: map[control.Lane]time.Time{},
	}
}

func (l *lanes) isTaken(id control.ID, order control.Order) bool {
	for _, job := range l.busy {
		if job.orders[id] == order.ID {
			return true
		}
	}
	return l.reserved[id] != nil
}

// Job is the right to carry out some orders. The supervisor's lock guards its fields.
type Job struct {
	s *Supervisor
	// orders has the IDs of the orders that the job has taken, and has not reported yet.
	orders   map[control.ID]uint64
	reported bool
	cancel   context.CancelFunc
	lane     control.Lane
	// current has the copies of the last control.Reading. Without another, the job is stuck at stuckAt.
	current []control.ID
	stuckAt time.Time
	// released has the copies whose orders the job has left to others.
	released map[control.ID]bool
}

// startJobs cancels the jobs whose orders were all withdrawn, and gives each idle lane its batch.
func (s *Supervisor) startJobs(ctx context.Context) {
	s.lanes.setAsideStuck()
	s.account.declare(s.copies)
	for lane, job := range s.lanes.busy {
		maps.DeleteFunc(job.orders, func(id control.ID, order uint64) bool { return !s.copies.Copy(id).Needs(order) })
		if len(job.orders) == 0 && lane.Class != control.Replacements {
			job.cancel()
		}
	}
	for _, batch := range s.copies.Schedule(s.lanes.isTaken, s.lanes.stuckTargets()...) {
		earliest := s.lanes.anyAt[batch.Lane]
		if batch.IsRoutine() {
			earliest = s.lanes.routineAt[batch.Lane]
		}
		if s.lanes.busy[batch.Lane] == nil && !time.Now().Before(earliest) && s.account.admit(s.copies, &batch) {
			s.startJob(ctx, batch)
		}
	}
}

func (s *Supervisor) startJob(ctx context.Context, batch control.Batch) {
	revised := s.revised
	if batch.Lane.Class == control.Replacements { // it changes the revision itself
		revised = nil
	}
	ctx, cancel := s.until(ctx, revised)
	job := &Job{s: s, orders: map[control.ID]uint64{}, cancel: cancel, lane: batch.Lane}
	for _, task := range batch.Tasks {
		job.orders[task.ID] = task.Order.ID
	}
	s.lanes.busy[batch.Lane] = job
	s.running.Go(func() {
		defer cancel()
		s.guard(func() { s.pipeline.Work(ctx, job, batch) })
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.lanes.busy, job.lane)
		s.lanes.routineAt[batch.Lane] = time.Now().Add(min(s.view.Every, roundPause))
		if !job.reported {
			s.lanes.anyAt[batch.Lane] = time.Now().Add(failurePause)
		}
		s.wakeLoop()
	})
}

// IsOpen reports whether a task's order still stands.
func (j *Job) IsOpen(task control.Task) bool {
	j.s.mu.Lock()
	defer j.s.mu.Unlock()
	return j.isOpen(task)
}

func (j *Job) isOpen(task control.Task) bool {
	return !j.s.isStopped() && !j.released[task.ID] && j.s.copies.Copy(task.ID).Awaits(task.Order.ID)
}

// Clear must precede each order that writes. It waits until the order is durable, and until the copy
// has been stepped with newer facts. It reports whether the order then still stands.
func (j *Job) Clear(ctx context.Context, task control.Task) (stands bool) {
	j.s.mu.Lock()
	defer j.s.mu.Unlock()
	for j.s.wakeLoop(); j.s.awaitStep(ctx) == nil && j.isOpen(task); {
		if j.s.journal.isStored(task.ID) {
			return true
		}
	}
	return false
}

// Report ends a task. If a repair follows, the job has that order too, because only it knows the rows.
func (j *Job) Report(task control.Task, outcome control.Outcome) (repair control.Task, follows bool) {
	s := j.s
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(j.orders, task.ID)
	if !j.isOpen(task) {
		return repair, false
	}
	outcome.Order, j.reported = task.Order.ID, true
	s.commit(s.copies.Apply(control.Input{Outcome: &outcome}, time.Now(), task.ID))
	next := s.copies.Copy(task.ID)
	if next.Order.Action != control.Repair {
		return repair, false
	}
	j.orders[task.ID] = next.Order.ID
	return control.Task{ID: task.ID, Copy: next}, true
}
