package connectors

import "time"

// RetryPartitions is the lowest number of a virtual partition for parked changes. A Durable sink
// treats it like the others from CatchUpPartitions on. Other sinks get its offsets in any order.
const RetryPartitions = CatchUpPartitions + 1<<29

// PartialSink is a sink that cannot take back the records that it has sent before it blames one.
// A Durable sink does not need it.
type PartialSink interface {
	// Accepted reports whether the receiver has the record with an index in the last Put. A pipeline's
	// worker asks directly after Put or Flush has returned a RecordError, and does not put such a
	// record again.
	Accepted(index int) bool
}

// Prober is a sink whose receiver may give the same answer for a bad record as in an outage.
type Prober interface {
	// Probe allows the sink to blame records with a SuspectError from now on. While once is true, it
	// does so after one attempt, because the worker expects the failure and retries later.
	Probe(once bool)
}

// SuspectError is the Err of a RecordError for a record that fails, but may be innocent. The worker
// holds it back and retries it, so that other records can pass. errors.tolerance never drops it.
type SuspectError struct {
	Err error
	// RetryAfter is the shortest wait before the next attempt.
	RetryAfter time.Duration
}

// Error returns the text of the cause.
func (e *SuspectError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *SuspectError) Unwrap() error { return e.Err }
