// Package planning checks a change against its sources and targets, and describes its effects.
//
// A check adds findings to a planRun. A small check is a method of that type, or of Planner if it
// needs the cluster. A larger one has its own type, such as stepTrial or answerCheck.
// Planner.PlanChange starts the checks, and skips most of them after an error.
package planning
