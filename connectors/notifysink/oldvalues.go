package notifysink

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// A message does not say whether the source's log has the old values of an update. Without them,
// no column seems to change, and a condition on the change is never true.

// namesOldValues matches a condition that uses the variable before or changed.
var namesOldValues = regexp.MustCompile(`(^|[^\w.'"])(before|changed)\b`)

// oldValueCheck reports the tables whose updates have never changed a column outside the key.
type oldValueCheck struct {
	tc connectors.TaskContext
	// logged is false for a table that is reported, and true after an update with old values.
	logged map[[2]string]bool
}

// newOldValueCheck returns nil if the condition needs no old values.
func newOldValueCheck(tc connectors.TaskContext, condition string) *oldValueCheck {
	if !namesOldValues.MatchString(condition) {
		return nil
	}
	return &oldValueCheck{tc: tc, logged: map[[2]string]bool{}}
}

// observe looks at an event. c may be nil.
func (c *oldValueCheck) observe(e *event) {
	if c == nil || e.Op != record.OpUpdate.String() {
		return
	}
	id := [2]string{e.Database, e.Table}
	logged, seen := c.logged[id]
	shows := slices.ContainsFunc(e.Changed, func(column string) bool { return !slices.Contains(e.Keys, column) })
	if logged || seen && !shows {
		return
	}
	c.logged[id] = shows
	table := e.Database + "." + e.Table
	if shows {
		c.tc.SetFindings("old values of " + table)
		return
	}
	c.tc.SetFindings("old values of "+table, connectors.Finding{
		Code: connectors.CodeLogIncomplete, Table: table,
		Message: fmt.Sprintf("The condition needs old values, but the updates of table %s show none, so messages may be "+
			"missing", table),
		Fix: "for PostgreSQL, run ALTER TABLE … REPLICA IDENTITY FULL on the table; for MySQL, set binlog_row_image=FULL",
	})
}
