package status

import (
	"encoding/json"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// SavedReport returns a sink's report. isComplete is false until a running task has read its notes.
func (o Observation) SavedReport(sink stored.Member) (report guard.Report, isComplete bool) {
	tasks := o.Reports[sink.Name].Tasks
	if len(tasks) == 0 {
		return report, false
	}
	first := tasks[0] // only a single task changes saved rows, so the others have no newer report
	isComplete = o.Runs(sink) && len(o.ReportedTables(sink)) > 0 && len(first.Markers) > 0
	if text := first.Detail[guard.ReportDetail]; text != "" && json.Unmarshal([]byte(text), &report) != nil {
		return guard.Report{}, false
	}
	return report, isComplete
}

// savedCounts sums up a sink's saved rows by their source tables. Uncounted marks those with a
// table that has no count at all.
func (o Observation) savedCounts(sink stored.Member) map[string]guard.SavedTable {
	report, _ := o.SavedReport(sink)
	sums := map[string]guard.SavedTable{}
	for _, table := range report.Tables {
		sum := sums[table.Table]
		sum.Rows, sum.Uncounted = sum.Rows+table.Rows, sum.Uncounted || table.Uncounted && table.Rows == 0
		sums[table.Table] = sum
	}
	return sums
}

// NoUndo says why the saved rows of a copy cannot be put back, or returns "". A step computes its
// results from the source's rows, so its next result would disagree with the rows in the copies.
func NoUndo(p *stored.Pipeline, target, table string) string {
	for _, source := range p.With(api.RoleSource) {
		if label := GroupOf(p.Route(source.Part, target), table); label != "" {
			return "the table is part of a sum or join (" + label + "), whose results would disagree with the " +
				"copies: insert the rows at the source"
		}
	}
	return ""
}

// StreamsAll reports whether a sink runs, and neither loads nor holds one of some tables.
func (o Observation) StreamsAll(sink stored.Member, patterns []string) bool {
	matches, tables := definition.Matcher(patterns...), o.ReportedTables(sink)
	isBehind := func(t api.TableProgress) bool { return t.State != api.TableStreaming && matches(t.Table) }
	return o.Runs(sink) && len(tables) > 0 && !slices.ContainsFunc(tables, isBehind)
}
