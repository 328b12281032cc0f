// Package rollout carries out a change, reload, pause or deletion of a pipeline. A change that stops
// connectors is stored as an intent first, so that a new leader can finish it.
package rollout
