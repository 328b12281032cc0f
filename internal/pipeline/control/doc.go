// Package control decides what happens to the copies of a pipeline. It has no clock, I/O or
// goroutine; package supervisor runs it.
//
// Step is the state machine of one copy. It alone chooses between nothing, a comparison, a repair, a
// reload and a question to the user. Pipeline steps all copies, and derives the messages for the
// sources and the batches of jobs from their orders. Barrier says whether changes have arrived.
//
// docs/architecture.md has the diagram of the phases.
package control
