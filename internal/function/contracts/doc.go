// Package contracts decides whether a table still fits a step.
//
// A mask finds its column by name, and a filter compares by type. If a migration changes either,
// the step runs without an error, and lets the wrong values pass. The ways to another shape cannot
// be listed: a rename, an online schema change, a restore, a file with another header. So the
// package compares the shape itself with the step's contract: the columns that the step reads or
// changes, with the types that they had when it first got the table.
//
// Shapes can arrive out of order, because retries and replays read older records. A contract
// therefore only grows, and a verdict depends on the shape alone.
//
// The package does no I/O and has no clock. worker/pipe calls it, and stores its notes.
package contracts
