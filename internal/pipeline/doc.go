// Package pipeline turns the definition of a pipeline into ordinary connectors, and manages them as a group.
//
// Parsing (file.go, address.go, params.go, spec.go), expansion (expand.go, steps.go, events.go,
// names.go) and the status (status.go) do no I/O. They know a source or target only by its
// connectors.Endpoint.
//
// Service runs on the leader, and stores each change of a pipeline with Raft. It has no loop of its
// own: package control decides what happens to the copies, and package supervisor runs that. This
// package supplies their policies (policy.go) and facts (facts.go), carries out their orders
// (watch.go), and shows their states (copystatus.go, incidents.go, metrics.go).
//
// A change loads as little as it can (change.go). The source's config asks for these loads, because a
// crash could lose a signal, and an old task could consume it. The names of connectors and topics
// contain a random ID. A change that invalidates the streams, such as another source, gets a new ID.
// The new connectors have no offsets, so they load all tables again.
package pipeline
