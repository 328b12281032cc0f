// Package live has the leader's present knowledge of pipelines: their definitions, the reports of
// their connectors, their supervisors, and the records that pass from one leader to the next.
package live
