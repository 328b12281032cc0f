// Package stored has a pipeline as Raft stores it: its spec, its connectors, and a change that has
// begun. Cluster is the interface through which all other parts reach the leader.
package stored
