package supervisor

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/pipeline/control"
)

const (
	// stuckTime is how long a routine job may hold up its lane without a read.
	stuckTime = 20 * time.Second
	// asideMax bounds the stuck jobs of a lane, each of which keeps its connections.
	asideMax = 4
	// declareEvery separates two estimates of a sweep's duration, each of which visits all pipelines.
	declareEvery = 10 * time.Second
)

// Budget is the control.Budget that all supervisors of a leader share.
type Budget struct {
	mu      sync.Mutex // guards: servers
	servers *control.Budget
}

// NewBudget returns a budget without pipelines.
func NewBudget() *Budget { return &Budget{servers: control.NewBudget()} }

// Forget removes a deleted pipeline.
func (b *Budget) Forget(pipeline string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.servers.Forget(pipeline)
}

// Account is one pipeline's access to a Budget.
type Account struct {
	Budget   *Budget
	Pipeline string
	declared time.Time
}

func (a *Account) declare(copies *control.Pipeline) {
	if time.Since(a.declared) < declareEvery {
		return
	}
	a.Budget.mu.Lock()
	defer a.Budget.mu.Unlock()
	a.declared = time.Now()
	copies.Declare(a.Budget.servers, a.Pipeline)
}

func (a *Account) grant(copies *control.Pipeline, r control.Reading) control.Grant {
	a.Budget.mu.Lock()
	defer a.Budget.mu.Unlock()
	return copies.Grant(a.Budget.servers, a.Pipeline, r, time.Now())
}

func (a *Account) admit(copies *control.Pipeline, batch *control.Batch) bool {
	a.Budget.mu.Lock()
	defer a.Budget.mu.Unlock()
	return copies.Admit(a.Budget.servers, a.Pipeline, batch, time.Now())
}

// Pace must precede each read of a routine job. It does not block.
func (j *Job) Pace(r control.Reading) (grant control.Grant) {
	j.s.mu.Lock()
	defer j.s.mu.Unlock()
	if r.Copy != (control.ID{}) {
		if j.orders[r.Copy] == 0 {
			return control.Grant{Withdrawn: true}
		}
		grant = j.s.account.grant(j.s.copies, r)
	}
	j.current = r.Current
	if grant.Wait > 0 && !j.lane.HasSuspects {
		j.releaseDoubted()
	}
	if !grant.OthersContinue {
		j.stuckAt = time.Now().Add(grant.Wait + stuckTime)
	}
	return grant
}

// release leaves an order to another job.
func (j *Job) release(id control.ID) {
	if j.released == nil {
		j.released = map[control.ID]bool{}
	}
	j.released[id] = true
	delete(j.orders, id)
}

// releaseDoubted keeps the copies that may be wrong from waiting behind the job's current table.
func (j *Job) releaseDoubted() {
	for id := range j.orders {
		if j.s.copies.IsDoubted(id) && !slices.Contains(j.current, id) {
			j.release(id)
		}
	}
}

// setAsideStuck frees the lanes whose jobs wait for a lock, or for one target. Such a job continues
// with its current copies, so it loses no progress. The lane's next job takes its other orders.
func (l *lanes) setAsideStuck() {
	for lane, job := range l.busy {
		if lane.Aside != 0 || len(job.current) == 0 || time.Now().Before(job.stuckAt) {
			continue
		}
		aside := lane
		for l.busy[aside] != nil {
			aside.Aside++
		}
		if aside.Aside > asideMax {
			continue
		}
		delete(l.busy, lane)
		l.busy[aside], job.lane = job, aside
		for id := range job.orders {
			if !slices.Contains(job.current, id) {
				job.release(id)
			}
		}
	}
}

// Overdue returns the copies whose comparison takes too long.
func (s *Supervisor) Overdue() []control.Task {
	s.mu.Lock()
	defer s.mu.Unlock()
	stuck := map[control.ID]time.Time{}
	for _, job := range s.lanes.busy {
		for _, id := range job.current {
			stuck[id] = job.stuckAt
		}
	}
	return s.copies.Overdue(time.Now(), stuck)
}

// stuckTargets returns the targets of the jobs that are set aside, and still make no progress.
func (l *lanes) stuckTargets() (targets []string) {
	for lane, job := range l.busy {
		if lane.Aside != 0 && !time.Now().Before(job.stuckAt) {
			for _, id := range job.current {
				targets = append(targets, id.Target)
			}
		}
	}
	return targets
}
