// Package pipeline turns the definition of a database copy into ordinary connectors, and manages them as a group.
//
// Parsing (file.go, address.go, params.go, spec.go), expansion (expand.go, names.go) and the status
// (status.go) do no I/O. They know a source or target only by its connectors.Endpoint.
//
// Service runs on the leader, and has no background work: each request ends with one Raft command.
//
// The names of a pipeline's connectors and topics contain a random ID. A change that invalidates the copied rows, such
// as a new step, gets a new ID. The new connectors have no offsets, so they load all tables again. A reload by signal
// would be cheaper to start, but a crash could lose the signal, and an old task could consume the reload.
package pipeline
