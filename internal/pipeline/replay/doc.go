// Package replay sends earlier changes to a target of events again.
package replay
