package pipe

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/kafka"
)

// locateFailures notes the step and the table in the failed outcomes of a pipeline's messages.
func (c *crew) locateFailures(in []kafka.Fetched, out []Outcome) {
	for i := range out {
		if out[i].Action == Fail && c.Pipeline != "" {
			out[i].step, out[i].table = c.opts.Name, tableOf(&in[i])
		}
	}
}

// Cause returns why a record has failed. In a pipeline, it names the step and the row.
func (o *Outcome) Cause() error {
	if o.table == "" {
		return errors.New(o.Reason)
	}
	return connectors.WithCode(errors.New(describeFailure(o.step, o.table, o.Key, o.Reason)), connectors.CodeStepFails, "")
}

// describeFailure words a step's failure. step is the name of a transform, or empty.
func describeFailure(step, table, key, reason string) string {
	who := "The step"
	switch number, isNumbered := strings.CutPrefix(step, "step"); {
	case isNumbered:
		who = "Step " + number
	case step == "function": // the pipeline adds this transform and the next for a target's fields
		who = "The function"
	case step == "select":
		who = "The condition in when"
	case step != "":
		who += " " + strconv.Quote(step)
	}
	if key == "" {
		return fmt.Sprintf("%s fails on table %s: %s", who, table, reason)
	}
	return fmt.Sprintf("%s fails on the row %s of table %s: %s", who, key, table, reason)
}

// FixForWaitingTable returns the advice for a table whose changes wait for a failed step.
func FixForWaitingTable(pipeline, table string) string {
	return "The table's changes wait, and continue by themselves when the step succeeds. If the row is wrong, " +
		"correct it at the source, and discard its failed change with " +
		shell.Command("millrace pipeline parked skip", pipeline, table)
}

func fixForParkedRows(pipeline, table, row string) string {
	return "Correct the step, then run " + shell.Command("millrace pipeline parked retry", pipeline, table) + "\n" +
		"If the row is wrong, correct it at the source, and discard its failed change with " +
		shell.Command("millrace pipeline parked skip --row-key "+shell.Word(row), pipeline, table)
}
