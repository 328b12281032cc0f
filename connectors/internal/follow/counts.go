package follow

import (
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// Counts has the numbers of values that a task has not written as they were.
type Counts struct {
	LeftOut, ZeroDates int64
	reported           int64
}

// Report shows the numbers in the task's detail if they have changed.
func (c *Counts) Report(tc connectors.TaskContext) {
	if tc.Report == nil || c.LeftOut+c.ZeroDates == c.reported {
		return
	}
	c.reported = c.LeftOut + c.ZeroDates
	detail := map[string]string{}
	for key, n := range map[string]int64{"values.left.out": c.LeftOut, tables.ReplacedZeroDates: c.ZeroDates} {
		if n > 0 {
			detail[key] = strconv.FormatInt(n, 10)
		}
	}
	tc.Report(detail)
}
