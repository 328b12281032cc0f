package queue

import (
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// IDHeader is the header, or the field, with the result of ChangeID.
const IDHeader = "millrace.id"

func isPipelineTarget(tc connectors.TaskContext) bool { return tc.Config["stream.events"] == "true" }

// ChangeID returns the id of a pipeline's change, which is the same in a retry, a catch-up and a
// replay. A position is enough, because a pipeline never uses a topic's name twice. ok is false
// outside pipelines.
func ChangeID(tc connectors.TaskContext, r *record.Record) (id string, ok bool) {
	if !isPipelineTarget(tc) {
		return "", false
	}
	id = r.From() + "-" + strconv.Itoa(int(connectors.HomePartition(r.Partition))) + "@" + strconv.FormatInt(r.Offset, 10)
	if r.Nth > 0 {
		id += "." + strconv.Itoa(int(r.Nth))
	}
	return id, true
}

// LastingID is like ID, but stays the same in a pipeline's replay. It is for servers that drop no
// duplicates.
func LastingID(tc connectors.TaskContext, r *record.Record, content ...any) string {
	if isPipelineTarget(tc) {
		tc.VoidBelow = nil
	}
	return ID(tc, r, content...)
}
