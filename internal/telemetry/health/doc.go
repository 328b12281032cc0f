// Package health is the one model of a connector's health. Judge turns the statuses of a connector's
// tasks into problems. The status, the overview, doctor, the metric millrace_cluster_problems and the
// console all show these problems, so they cannot disagree.
//
// A connector without problems is healthy. An idle, paused or stopped connector has none.
package health
