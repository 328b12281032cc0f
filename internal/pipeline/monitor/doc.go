// Package monitor serves the status and the metrics of pipelines.
package monitor
