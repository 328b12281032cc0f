package pipe

import (
	"errors"
	"time"
)

// Profile describes a running instance of a function.
type Profile struct {
	// Concurrency is the number of changes that the instance handles at a time, or 0 if it does not
	// declare one. Above 1, the instance's methods are safe for concurrent use.
	Concurrency int
	// Spare is the number of further calls that can wait inside the instance for a free handler.
	Spare int
	// ChangeTime is the recent mean time of the handler for one change, or 0 if it is unknown.
	ChangeTime time.Duration
	// Worker is the id of the instance's worker. It is empty for the task's own worker.
	Worker string
}

// ProfileOf returns the result of a function's method Profile, if it has one. That method must not
// block, and must be safe to call during Apply.
func ProfileOf(f Function) Profile {
	if p, ok := f.(interface{ Profile() Profile }); ok {
		return p.Profile()
	}
	return Profile{}
}

var (
	// ErrNoCapacity is the error of Plan.OpenExtra if no worker has room for another instance.
	ErrNoCapacity = errors.New("no worker has room for another instance")
	// ErrInstanceLost is the error of Function.Apply if the instance's worker has gone, and can no
	// longer run the call. The pool closes the instance, and gives the changes to another one.
	ErrInstanceLost = errors.New("the worker of the function's instance has gone")
)

// SlowPolicy says where the changes of a slow step wait.
type SlowPolicy string

const (
	// SlowWait lets the task wait for the step, which keeps transactions whole.
	SlowWait SlowPolicy = "wait"
	// SlowQueue moves a table's changes to the topic of parked changes, so other tables continue.
	SlowQueue SlowPolicy = "queue"
)
