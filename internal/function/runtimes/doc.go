// Package runtimes finds the platform and the interpreters of a machine. Workers announce them as labels, so that
// functions are built for them, and their tasks are placed like those with placement.labels.
package runtimes
