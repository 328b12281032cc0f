// Package bundle builds a function's project for the workers, with pip, npm or go. The result contains the SDK and all
// dependencies, so a worker needs only the interpreter.
package bundle
