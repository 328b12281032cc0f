// Package operations serves the requests about a pipeline's tables and rows: add, pause, reload, confirm,
// retry, skip and undo.
package operations
