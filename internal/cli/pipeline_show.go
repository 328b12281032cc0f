package cli

import (
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/millrace/millrace/internal/api"
)

// qualifier returns a function that puts the name of a source or target before a text, if the rows have several.
func qualifier[T any](rows []T, part func(T) string) func(row T, text string) string {
	several := slices.ContainsFunc(rows, func(row T) bool { return part(row) != part(rows[0]) })
	return func(row T, text string) string {
		if several {
			return part(row) + ": " + text
		}
		return text
	}
}

// showPipelinePlan prints all of a plan except its errors, with which the command fails.
func showPipelinePlan(w io.Writer, plan *api.PipelinePlan, columns bool) {
	showChanges(w, plan.Changes)
	if plan.Action == api.PlanReload {
		say(w, "This change reloads all tables.\n")
	}
	if len(plan.Tables) == 0 || len(plan.Tables[0].Copies) == 0 { // an error says why no target has a plan
		showPipelineProblems(w, withoutErrors(plan.Problems))
		return
	}
	say(w, "TABLE\tROWS (ABOUT)\tSIZE\tCOPY\n")
	withSource := qualifier(plan.Tables, func(t api.PlannedTable) string { return t.Source })
	types := map[string]bool{}
	losses := map[string][]string{}
	for _, t := range plan.Tables {
		withTarget := qualifier(t.Copies, func(c api.PlannedCopy) string { return c.Target })
		var copies []string
		for _, c := range t.Copies {
			copies = append(copies, withTarget(c, c.Name))
			for _, column := range c.Columns {
				name, from := t.Table+"."+column.Name, column.SourceType
				if columns {
					from = name + " " + from
				}
				if from != column.TargetType {
					types[saying("%.100s\t%s\n", from, withTarget(c, column.TargetType))] = true
				}
				if loss := withTarget(c, column.Loss); column.Loss != "" {
					losses[loss] = append(losses[loss], name)
				}
			}
		}
		rows, size := "?", "?"
		if t.Rows >= 0 {
			rows = humanize.Comma(t.Rows)
		}
		if t.Bytes >= 0 {
			size = humanize.Bytes(uint64(t.Bytes))
		}
		say(w, "%s\t%s\t%s\t%s\n", withSource(t, t.Table), rows, size, strings.Join(copies, ", "))
	}
	if len(types) > 0 {
		say(w, "\nSOURCE TYPE\tTARGET TYPE\n%s\n", block(strings.Join(slices.Sorted(maps.Keys(types)), "")))
	}
	showLosses(w, losses, columns)
	showPipelineProblems(w, withoutErrors(plan.Problems))
}

func showLosses(w io.Writer, columnsByLoss map[string][]string, all bool) {
	const most = 3
	for _, loss := range slices.Sorted(maps.Keys(columnsByLoss)) {
		names := columnsByLoss[loss]
		if len(names) > most && !all {
			names = append(names[:most], saying("and %d more (plan --columns)", len(names)-most))
		}
		say(w, "lossy: %s\n  in %s\n", loss, strings.Join(names, ", "))
	}
}

func withoutErrors(problems []api.PipelineProblem) []api.PipelineProblem {
	isError := func(p api.PipelineProblem) bool { return p.Severity == api.SeverityError }
	return slices.DeleteFunc(slices.Clone(problems), isError)
}

func showPipelineProblems(w io.Writer, problems []api.PipelineProblem) {
	for _, p := range problems {
		say(w, "%s: %s: %s%s\n", p.Severity, p.Part, lines(p.Message, "  "), codeTag(p.Code))
		if p.Fix != "" {
			say(w, "  fix: %s\n", lines(p.Fix, "       "))
		}
	}
}

func showLeftovers(w io.Writer, leftovers []api.Leftover) {
	for _, l := range leftovers {
		say(w, "%s\n  %s\n", l.Message, l.Fix)
	}
}

func showPipelineStatus(w io.Writer, status *api.PipelineStatus) {
	say(w, "pipeline %s: %s\n", status.Name, string(status.State))
	if len(status.Tables) > 0 {
		say(w, "TABLE\tSTATE\tLOADED\tCHANGES\tLAG\tVERIFIED\n")
	}
	withSource := qualifier(status.Tables, func(t api.PipelineTable) string { return t.Source })
	withTarget := qualifier(status.Tables, func(t api.PipelineTable) string { return t.Target })
	for _, t := range status.Tables {
		behind := "?"
		if t.LagMS >= 0 {
			behind = (time.Duration(t.LagMS) * time.Millisecond).String()
		}
		say(w, "%s\t%s\t%s\t%s\t%s\t%s\n", withSource(t, t.Table), withTarget(t, string(t.State)),
			humanize.Comma(t.RowsLoaded), humanize.Comma(t.Changes), behind, lastVerified(t.Proof))
	}
	showPipelineProblems(w, status.Problems)
	for _, t := range status.Tables {
		if t.Proof != nil && len(t.Proof.Keys) > 0 {
			say(w, "%s differs: %s\n", withTarget(t, t.Table), strings.Join(t.Proof.Keys, "; "))
		}
	}
	for _, note := range status.Notes {
		say(w, "note: %s\n", note)
	}
}

func lastVerified(proof *api.TableProof) string {
	if proof == nil {
		return "not yet"
	}
	asOf := " as of " + time.UnixMilli(proof.AsOfUnixMS).Format(time.DateTime)
	switch proof.Result {
	case api.ProofPartial:
		return "equal" + asOf + ", except: " + proof.Reason
	case api.ProofUnknown:
		if short := saying("%.60s", proof.Reason); len(short) < len(proof.Reason) {
			return "not compared: " + short + "…" // pipeline verify prints the whole reason
		}
		return "not compared: " + proof.Reason
	}
	return proof.Result + asOf
}
