package pipe

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/function/parked"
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
	err := errors.New(describeFailure(o))
	if o.Busy {
		err = busyError{err}
	}
	return connectors.WithCode(err, cmp.Or(o.code, connectors.CodeStepFails), "")
}

type busyError struct{ error }

// IsBusy reports whether an error is the Cause of an outcome that is Busy.
func IsBusy(err error) bool {
	_, ok := errors.AsType[busyError](err)
	return ok
}

// FixForBusyFunction is the advice for a table whose function asks for retries.
const FixForBusyFunction = "The table's changes wait, and continue by themselves when the function accepts them. " +
	"If this lasts, check the service that the function calls"

// describeFailure words a step's failure.
func describeFailure(o *Outcome) string {
	who, step := "The step", o.step
	switch number, isNumbered := strings.CutPrefix(step, "step"); {
	case isNumbered:
		who = "Step " + number
	case step == "function": // the pipeline adds this transform and the next for a target's fields
		who = "The function"
	case step == "select":
		who = "The condition in when"
	case step == protectStep:
		who = "The setting protect"
	case step == contracts.TemplateStep:
		who = "A template"
	case step != "":
		who += " " + strconv.Quote(step)
	}
	if o.Busy {
		return fmt.Sprintf("%s asks to retry the changes of table %s later: %s", who, o.table, o.Reason)
	}
	verb := "fails on"
	if o.code != "" {
		verb = "suspends"
	}
	if o.Key == "" {
		return fmt.Sprintf("%s %s table %s: %s", who, verb, o.table, o.Reason)
	}
	return fmt.Sprintf("%s %s the row %s of table %s: %s", who, verb, o.Key, o.table, o.Reason)
}

// FixFor returns the advice for a table that waits for a step, by the code of its problem.
func FixFor(code connectors.Code, pipeline, table string) string {
	return cmp.Or(contracts.Advice(code, pipeline, table), FixForWaitingTable(pipeline, table))
}

// FixForWaitingTable returns the advice for a table whose changes wait for a failed step.
func FixForWaitingTable(pipeline, table string) string {
	return "The table's changes wait, and continue by themselves when the step succeeds. If the row is wrong, " +
		"correct it at the source, and discard its failed change with " +
		shell.Command(parked.SkipCommand, pipeline, table)
}
