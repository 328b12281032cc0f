// Package dispatch decides which changes go to a function or an HTTP endpoint next.
//
//	Add ──► blocked ──► ready ──► Next: running ──► Finish ──► finished, or exhausted
//	                      ▲                            │
//	                      └──────── delayed ◄──────────┘ the service asks for a retry
//
// A job waits only for the earlier jobs that share one of its keys (I4). So a slow, hot or failing
// key delays no other key. The dispatcher also times retries, lowers the calls in flight when a
// service rejects them, and enforces the user's caps.
//
// The package has no goroutines, clock, random numbers or I/O. Its caller makes the calls, and
// stores the progress up to the oldest unfinished job. Room bounds the caller's window (I8).
package dispatch
