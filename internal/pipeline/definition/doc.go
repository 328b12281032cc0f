// Package definition parses and validates a pipeline's file. It does no I/O, and knows a source or
// target only by its connectors.Endpoint.
//
// A new key needs a field in api.PipelineSpec, and a check in Define, AddSource or AddTarget.
package definition
