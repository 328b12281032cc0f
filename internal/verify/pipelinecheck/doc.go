// Package pipelinecheck compares the tables of pipelines with their copies, and cuts over to their
// targets. The leader keeps the results, and orders all work on rows (orders.go). A worker carries
// it out (executor.go), and calls the leader for facts (calls.go) and decisions (controller.go).
//
// A session connects to all ends of a pipeline, and has package pairing find the copies
// (session.go). Package derive runs the source's rows through the steps, also for a preview
// (preview.go). Package verify compares a pair, and a barrier tells it when a change must have
// arrived (progress.go). A difference counts only if the table's definition stayed the same meanwhile
// (compare.go). The pipeline's controller orders comparisons and repairs (job.go), and users start
// further runs (check.go, cutover.go). The package never chooses a repair or a reload itself.
//
// Between two comparisons of a table, the controller orders checks of its changed keys (recent.go,
// recentkeys.go).
//
// A prepared cut-over (prepare.go) compares only the keys that the stream topic has got since
// (changes.go), unless the target shows other writes (writes.go). reverse.go has the way back.
package pipelinecheck
