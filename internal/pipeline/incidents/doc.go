// Package incidents keeps the history of a pipeline's problems, reloads, repairs and skips. It is pure.
package incidents
