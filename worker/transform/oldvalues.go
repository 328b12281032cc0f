package transform

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/worker/runner"
)

// oldValueWatch reports the tables whose last update has lacked old values that a target passes on.
type oldValueWatch struct {
	deps     runner.Deps
	isOn     bool
	reported map[[2]string]bool
}

// newOldValueWatch leaves out a condition on old values, whose changes wait if they lack one.
func newOldValueWatch(d runner.Deps, when string) *oldValueWatch {
	e := connectors.EndpointOf(d.Config[config.ConnectorClass])
	hasTemplates := e != nil && e.Target != nil && e.Target.Templates != nil // such a sink reports its own needs
	isOn := !hasTemplates && d.Pipeline != "" && !exprcolumns.Analyze(when).NeedsOldValues()
	return &oldValueWatch{deps: d, isOn: isOn, reported: map[[2]string]bool{}}
}

// observe takes an update, and the columns whose old values it lacks.
func (w *oldValueWatch) observe(c *change.Change, unknown []string) {
	id := [2]string{c.Table.Database, c.Table.Name}
	if !w.isOn || w.reported[id] == (len(unknown) > 0) {
		return
	}
	w.reported[id] = len(unknown) > 0
	table := id[0] + "." + id[1]
	if len(unknown) == 0 {
		w.deps.SetFindings("old values of " + table)
		return
	}
	w.deps.SetFindings("old values of "+table, connectors.Finding{
		Code: connectors.CodeOldValuesMissing, Table: table, Fix: mapping.UnknownOldFix,
		Message: fmt.Sprintf("The target passes on old values, but an update of table %s lacks that of %s",
			table, unknown[0]),
	})
}

// explainMissingOld returns an addition to the reason of a function's failure, if it has got an
// update without all old values. A handler that reads them may lack a guard. A failure with a stack
// trace needs no guess, because the trace shows whether before is the cause.
func (c *changeCall) explainMissingOld(failed pending) string {
	lacksOld := func(p pending) bool {
		return p.message == failed.message && p.Op == change.Update && len(p.Old().Unknown) > 0
	}
	isAffected := lacksOld(failed) || c.options.Transactions && slices.ContainsFunc(c.pending, lacksOld)
	if c.isMapping || !isAffected {
		return ""
	}
	return " (if the handler reads before: the update has unknown old values)"
}
