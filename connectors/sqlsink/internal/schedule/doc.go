// Package schedule decides how several connections write a batch. It has no I/O, goroutines or
// clock, so a simulation runs it. See decision 23.
//
// A run is a sequence of whole transactions of the source, and becomes one transaction of the
// target. Runs write at the same time and commit in order, each with its offsets. So the target
// passes only through states that the source had (I3).
//
//	run 0: write ──► commit
//	run 1: write ──► wait ──► keys of run 0 ──► commit
//	run 2: write ──► wait ──► keys of run 0 ──► wait ──► keys of run 1 ──► commit
//
// Batch.Cut makes the runs, a Window orders their statements, and the Tuner chooses their size and
// the number of connections.
package schedule
