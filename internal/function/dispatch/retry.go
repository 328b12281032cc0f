package dispatch

import (
	"time"

	"github.com/millrace/millrace/internal/network/backoff"
)

// RetryPolicy says when a job is called again. With the zero value, no job is.
type RetryPolicy struct {
	Backoff backoff.Policy
	// For bounds the time from a job's first failure to its last retry. A negative value is no bound.
	For time.Duration
	// WhileBusy is the number of retries that a job gets, whatever For says, while the service rejects
	// some calls and accepts others.
	WhileBusy int
}

// Verdict is the kind of a job's result.
type Verdict uint8

const (
	// Done is a final result, which may be a failure.
	Done Verdict = iota
	// Retry means that the service has failed, and may succeed later.
	Retry
	// Repeat means that the job was not handled. It is called again without a delay.
	Repeat
)

// Result is the answer for one job of a call.
type Result struct {
	Verdict Verdict
	// After is the shortest delay of a Retry.
	After time.Duration
}

// delay returns the wait after a job's latest failure. ok is false if the job gets no retry.
func (p RetryPolicy) delay(failures int, failingFor, after time.Duration, isBusy bool) (wait time.Duration, ok bool) {
	wait = max(after, p.Backoff.Delay(failures-1))
	inTime := p.For < 0 || p.For > 0 && failingFor+wait <= p.For
	return wait, inTime || isBusy && failures <= p.WhileBusy
}
