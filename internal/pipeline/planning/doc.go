// Package planning checks a change against its sources and targets, and describes its effects.
//
// A check is a method of planRun that adds findings. Planner.PlanChange calls all checks.
package planning
