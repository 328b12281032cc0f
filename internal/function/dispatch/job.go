package dispatch

import "time"

// Key is the hash of a value whose changes must stay in order. A collision only costs concurrency.
type Key uint64

// State is the stage of a job.
type State uint8

const (
	// Blocked means that an earlier job of one of its keys is unfinished.
	Blocked State = iota
	// Ready means that the job can be part of the next call.
	Ready
	// Running means that the job is part of an open call.
	Running
	// Delayed means that the job waits for its retry.
	Delayed
	// Finished means that the job has its final result.
	Finished
	// Exhausted means that the job has failed, and gets no further retry.
	Exhausted
	// Withdrawn means that the caller has taken the job back.
	Withdrawn
)

// IsFinal reports whether the dispatcher will not call the job again.
func (s State) IsFinal() bool { return s >= Finished }

// Order says which earlier jobs a job must follow. With the zero value, it follows only fences.
type Order struct {
	Keys []Key
	// Fence makes the job follow all earlier jobs, and precede all later ones.
	Fence bool
	// FencesTable is like Fence, but only among the jobs with the same Table.
	Table       Key
	FencesTable bool
}

// Job is one message. The caller allocates it, and sets the exported fields before Add.
type Job[T any] struct {
	Item T
	// Changes is the number of rows in the message. 0 counts as 1.
	Changes int
	// Background lets all other ready jobs go first.
	Background bool

	state    State
	number   uint64
	keys     []Key
	table    Key
	failures int
	// failedAt is the time of the first failure, and retryAt that of the next call.
	failedAt, retryAt time.Time
	// blockers counts the jobs that have this one among their followers. blockersInCall counts the
	// blockers in the call that Next is building.
	blockers, blockersInCall int
	followers                []*Job[T]
	firstFollower            [1]*Job[T] // saves an allocation for most jobs
	older, newer             *Job[T]
	heapIndex                int
}

// State returns the job's stage.
func (j *Job[T]) State() State { return j.state }

// Failures returns how often the service has asked for a retry of the job.
func (j *Job[T]) Failures() int { return j.failures }

func (j *Job[T]) size() int { return max(1, j.Changes) }

// runsBefore orders ready jobs. Retries go first, because they hold back the stored progress.
func runsBefore[T any](a, b *Job[T]) bool {
	switch {
	case (a.failures > 0) != (b.failures > 0):
		return a.failures > 0
	case a.Background != b.Background:
		return b.Background
	}
	return a.number < b.number
}

func retriesBefore[T any](a, b *Job[T]) bool { return a.retryAt.Before(b.retryAt) }
