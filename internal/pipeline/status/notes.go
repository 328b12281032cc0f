package status

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/format/tabular"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// repeatedCallNotes says how many rows each function gets again from the running reloads. A table's
// size is known only from its last comparison.
func (o Observation) repeatedCallNotes(tables []api.PipelineTable) (notes []string) {
	if !slices.ContainsFunc(tables, func(t api.PipelineTable) bool { return t.State == api.TableReloading }) {
		return nil
	}
	d, err := definition.Define(o.Spec)
	if err != nil {
		return nil
	}
	for _, c := range expansion.Callers(d) {
		rows := map[[2]string]int64{}
		names := map[string]bool{}
		for _, t := range tables {
			isOnWay := c.Target == nil || c.Target.Name == t.Target && c.Target.Reloads()
			if t.State != api.TableReloading || !isOnWay || !c.Gets(o.Pipeline, t.Table) {
				continue
			}
			id := [2]string{t.Source, t.Table}
			rows[id], names[t.Table] = comparedRows(tables, t), true
		}
		if len(rows) > 0 {
			notes = append(notes, o.describeRepeatedCalls(c, slices.Sorted(maps.Keys(names)), rows))
		}
	}
	return notes
}

// comparedRows returns the most rows that a comparison has found in any copy of a table, or 0.
func comparedRows(tables []api.PipelineTable, of api.PipelineTable) (rows int64) {
	for _, t := range tables {
		if t.Source == of.Source && t.Table == of.Table && t.Proof != nil {
			rows = max(rows, t.Proof.Rows)
		}
	}
	return rows
}

func (o Observation) describeRepeatedCalls(c expansion.Caller, tables []string, rows map[[2]string]int64) string {
	var total int64
	for _, n := range rows {
		total += n
	}
	note := fmt.Sprintf("%s: A reload sends the rows of %s through the function again.", c.Label, definition.Enumerate(tables))
	if slices.Contains(slices.Collect(maps.Values(rows)), 0) {
		note += " Their number is unknown, because no comparison has counted them all."
	} else {
		note += " They are " + humanize.Comma(total) + " or more."
	}
	if o.Spec.ConfirmCalls == 0 {
		note += " To make such reloads wait for your answer, set confirm_calls in the pipeline's file."
	}
	return note
}

// notesOldValues reports whether a member lacks old values that it only passes on, marked as unknown.
// Its receiver may not need them, so the pipeline is not degraded.
func (o Observation) notesOldValues(m stored.Member) bool {
	if !slices.ContainsFunc(o.Reports[m.Name].Problems, lacksOldValues) {
		return false
	}
	templates, namesOld := m.AsTarget().Templates, func(t connectors.Template) bool { return len(t.OldColumns) > 0 }
	return templates == nil || !slices.ContainsFunc(templates(m.Config), namesOld)
}

// oldValueNotes returns one note for each member with such problems.
func (o Observation) oldValueNotes() (notes []string) {
	for _, m := range o.Members {
		var tables []string
		for _, p := range o.Reports[m.Name].Problems {
			if lacksOldValues(p) {
				tables = append(tables, p.Table)
			}
		}
		if o.notesOldValues(m) {
			notes = append(notes, m.Part+": Updates of "+definition.Enumerate(tables)+" have unknown old values. "+
				oldRowsAdvice(o.Pipeline, tables)+mapping.UnknownOldFix+".")
		}
	}
	return notes
}

// oldRowsAdvice returns a source's advice for the first few tables and a space, or "" if it has none.
func oldRowsAdvice(p *stored.Pipeline, tables []string) string {
	const tablesMax = 5
	tables = slices.Compact(slices.Sorted(slices.Values(tables)))
	for _, m := range p.With(api.RoleSource) {
		if advise := m.AsSource().OldRowsAdvice; advise != nil {
			return advise(tables[:min(len(tables), tablesMax)]) + " "
		}
	}
	return ""
}

// silentTargetNotes names the targets that a status lacks because they are starting. The problems
// of other targets hide the state starting.
func (o Observation) silentTargetNotes(status *api.PipelineStatus) (notes []string) {
	if len(status.Tables) == 0 || status.State != api.PipelineDegraded && status.State != api.PipelineFailed {
		return nil
	}
	for _, m := range o.With(api.RoleTarget) {
		hasTable := slices.ContainsFunc(status.Tables, func(t api.PipelineTable) bool { return t.Target == m.Part })
		hasProblem := slices.ContainsFunc(status.Problems, func(p api.PipelineProblem) bool { return p.Part == m.Part })
		if !hasTable && !hasProblem {
			notes = append(notes, m.Part+": The target has not reported its tables and problems yet.")
		}
	}
	return notes
}

// Notes returns the facts about the pipeline and its tables that need no action.
func (o Observation) Notes(tables []api.PipelineTable) []string {
	notes := append([]string{}, o.keptNotes()...)
	if o.CutoverRequest != nil {
		notes = append(notes, "A cut-over is under way. Do not start the application before millrace pipeline cutover "+
			"has succeeded.")
	} else if o.CutOver {
		notes = append(notes, "The pipeline had a cut-over. Delete it when the application runs on the copy.")
	}
	for _, m := range o.With(api.RoleSource) {
		if helpers := HelperTables(o.Reports[m.Name].Tasks); len(helpers) > 0 {
			notes = append(notes, m.Part+": These tables of online schema changes are not copied: "+
				definition.Enumerate(helpers)+". If one is an ordinary table, copy it with "+
				shell.Command("millrace pipeline table reload", o.Spec.Name, "TABLE"))
		}
		notes = append(notes, o.recordNotes(m)...)
		for _, loss := range expansion.FormatLosses(m.Config) {
			notes = append(notes, m.Part+": "+loss)
		}
	}
	for _, m := range o.With(api.RoleTarget) {
		var outside []string
		for _, t := range tables {
			if t.Target == m.Part && !t.WholeTransactions && !readsFiles(o.End(t.Source)) {
				outside = append(outside, t.Table)
			}
			if t.Target == m.Part && t.Proof != nil && len(t.Proof.Created) > 0 {
				notes = append(notes, fmt.Sprintf("%s: The state and the comparison of %s include the tables that a "+
					"function makes of it: %s", m.Part, t.Table, definition.Enumerate(t.Proof.Created)))
			}
		}
		for _, p := range o.Reports[m.Name].Problems {
			if p.Code == connectors.CodeChangesMissed && !p.ByLeader || p.Code == connectors.CodeTruncationOmitted {
				notes = append(notes, m.Part+": "+p.Message)
			}
		}
		if m.AsTarget().Events {
			flowing := slices.DeleteFunc(slices.Clone(o.Spec.Paused), func(t string) bool { return !o.Delivers(m.Part, t) })
			if len(flowing) > 0 {
				notes = append(notes, m.Part+": A table's pause stops only its copies. This target still gets the changes of "+
					definition.Enumerate(flowing))
			}
			continue
		}
		if !m.AsTarget().Transactions {
			notes = append(notes, m.Part+": Readers can see parts of a transaction. Only SQL targets apply whole transactions.")
		} else if len(outside) > 0 {
			notes = append(notes, m.Part+": These tables are outside the promise of whole transactions: "+definition.Enumerate(outside))
		}
		notes = append(notes, o.ReplacedValues(m)...)
	}
	for _, m := range o.With(api.RoleSource) {
		notes = append(notes, o.ReplacedValues(m)...)
	}
	return notes
}

// ReplacedValues returns a note for each kind of value that a task has replaced.
func (o Observation) ReplacedValues(m stored.Member) (notes []string) {
	for _, task := range o.Reports[m.Name].Tasks {
		for _, key := range slices.Sorted(maps.Keys(task.Detail)) {
			kind, ok := strings.CutPrefix(key, "replaced.")
			if !ok || task.Detail[key] == "0" {
				continue
			}
			note := fmt.Sprintf("%s: Values with %s replaced since the task started: %s",
				m.Part, strings.ReplaceAll(kind, ".", " "), task.Detail[key])
			if columns := task.Detail[kind+".columns"]; columns != "" {
				note += ", in " + columns
			}
			notes = append(notes, note)
		}
	}
	return notes
}

// recordNotes returns the remarks and warnings of a source of records.
func (o Observation) recordNotes(m stored.Member) (notes []string) {
	for _, task := range o.Reports[m.Name].Tasks {
		for _, key := range slices.Sorted(maps.Keys(task.Detail)) {
			if strings.HasPrefix(key, tabular.NotePrefix) {
				for note := range strings.SplitSeq(task.Detail[key], "\n") {
					notes = append(notes, m.Part+": "+tabular.NamePipeline(note, o.Spec.Name))
				}
			}
		}
	}
	return notes
}

// transactionNotes returns the notices about the transactions that functions have not got.
func (o Observation) transactionNotes() (notes []string) {
	for _, m := range o.Members {
		if !m.TakesTransactions() {
			continue
		}
		var polled []string
		for _, source := range o.With(api.RoleSource) {
			polled = append(polled, Marked(o.Reports[source.Name].Tasks, connectors.MarkPolled)...)
		}
		polled = slices.DeleteFunc(polled, func(table string) bool { return !o.Delivers(m.Part, table) })
		if len(polled) > 0 {
			notes = append(notes, fmt.Sprintf("%s: The source's log lacks updates and deletes of %s, so no "+
				"transaction has them. Make each a logged table with a primary key that is not deferrable, "+
				"or narrow the target's tables.",
				m.Part, definition.Enumerate(polled)))
		}
		for _, task := range o.Reports[m.Name].Tasks {
			for _, notice := range task.Notices {
				notes = append(notes, m.Part+": "+notice+".")
			}
		}
	}
	return notes
}

// lacksOldValues reports whether a problem concerns updates without their old values.
func lacksOldValues(p health.Problem) bool { return p.Code == connectors.CodeOldValuesMissing }
