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

// oldValueWatch reports the tables whose last update has lacked old values that a target needs.
type oldValueWatch struct {
	deps runner.Deps
	// reader begins the finding.
	reader   string
	reads    exprcolumns.Usage
	reported map[[2]string]bool
}

func newOldValueWatch(d runner.Deps, when string) *oldValueWatch {
	w := &oldValueWatch{
		deps: d, reader: "The condition needs", reads: exprcolumns.Analyze(when), reported: map[[2]string]bool{},
	}
	e := connectors.EndpointOf(d.Config[config.ConnectorClass])
	hasTemplates := e != nil && e.Target != nil && e.Target.Templates != nil // such a sink reports its own needs
	if !w.reads.NeedsOldValues() && !hasTemplates && d.Pipeline != "" {
		w.reader, w.reads.AllOld = "The target passes on", true
	}
	return w
}

// observe takes an update, and the columns whose old values it lacks.
func (w *oldValueWatch) observe(c *change.Change, unknown []string) {
	id := [2]string{c.Table.Database, c.Table.Name}
	at := slices.IndexFunc(unknown, w.reads.NeedsOld)
	if w.reported[id] == (at >= 0) {
		return
	}
	w.reported[id] = at >= 0
	table := id[0] + "." + id[1]
	if at < 0 {
		w.deps.SetFindings("old values of " + table)
		return
	}
	w.deps.SetFindings("old values of "+table, connectors.Finding{
		Code: connectors.CodeOldValuesMissing, Table: table, Fix: mapping.UnknownOldFix,
		Message: fmt.Sprintf("%s old values, but an update of table %s lacks that of %s. Such columns count as changed",
			w.reader, table, unknown[at]),
	})
}

// explainMissingOld returns an addition to the reason of a failure, if the handler has got an update
// without all old values. A handler that reads them may lack a guard.
// A failure with a stack trace needs no guess, because the trace shows whether before is the cause.
func (c *changeCall) explainMissingOld(failed pending) string {
	lacksOld := func(p pending) bool {
		return p.message == failed.message && p.Op == change.Update && len(p.Old().Unknown) > 0
	}
	isAffected := lacksOld(failed) || c.options.Transactions && slices.ContainsFunc(c.pending, lacksOld)
	if c.ignoresBefore || !isAffected {
		return ""
	}
	if c.isMapping {
		return " (the update has unknown old values: test has(before.COLUMN))"
	}
	return " (if the handler reads before: the update has unknown old values)"
}
