// Package status derives the states, problems and notes of a pipeline from an Observation. It is
// pure: package live gathers the observation, and package monitor serves the result.
//
// A new problem belongs in problems.go, and a new note in notes.go.
package status
