package sqlsink

import (
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// counters count the values and rows that the sink has not written as they were.
type counters struct {
	valuesLeft, rowsGone int64
	// uncommitted and committed are the replaced values.
	uncommitted, committed replaced
	reported               [4]int64
}

type replaced struct{ zeroDates, nulBytes int64 }

// report shows the numbers in the task's status after a commit.
func (c *counters) report(tc connectors.TaskContext) {
	c.committed.zeroDates += c.uncommitted.zeroDates
	c.committed.nulBytes += c.uncommitted.nulBytes
	c.uncommitted = replaced{}
	now := [...]int64{c.valuesLeft, c.rowsGone, c.committed.zeroDates, c.committed.nulBytes}
	if tc.Report == nil || now == c.reported {
		return
	}
	c.reported = now
	detail := map[string]string{
		"values.left.out": strconv.FormatInt(c.valuesLeft, 10), "rows.not.there": strconv.FormatInt(c.rowsGone, 10),
	}
	if n := c.committed.zeroDates; n > 0 {
		detail[tables.ReplacedZeroDates] = strconv.FormatInt(n, 10)
	}
	if n := c.committed.nulBytes; n > 0 {
		detail[tables.ReplacedNULBytes] = strconv.FormatInt(n, 10)
	}
	tc.Report(detail)
}
