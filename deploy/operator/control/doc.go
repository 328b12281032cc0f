// Package control applies Kubernetes resources for pipelines, connectors and functions to a Millrace cluster.
//
// A loop for each kind looks at one resource at a time: it reads what the cluster has, changes only what differs, and
// writes the status. Events of Kubernetes wake a loop, and so does watch, which asks the cluster every few seconds for
// what has changed there. So a loop never needs to know why it was woken.
//
// The operator changes nothing in the cluster that no resource owns: status.owned is set before a connector is created.
package control
