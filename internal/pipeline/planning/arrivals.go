package planning

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// traceSteps finds the columns behind the steps, which the targets need for their plans. It drops the
// problems of this trial, because the checks that report them need the targets' plans in turn.
func (p *planRun) traceSteps(ctx context.Context) {
	if len(definition.EveryStep(p.Spec)) == 0 || Refusal(p.out) != nil {
		return
	}
	trial := *p
	trial.out = &api.PipelinePlan{Tables: p.out.Tables}
	trial.checkSteps(ctx)
	p.rowsOfTargets = trial.rowsOfTargets
}

// arrival is a table as it reaches a target.
type arrival struct {
	connectors.SurveyedTable
	// isGuess is set if a function or a transform may give the target other columns.
	isGuess bool
	// origins has the source's name of each column that passes the steps. It is nil if their result is
	// the source's table.
	origins map[string]string
}

// arrivalOf returns a table behind the steps of a target. Where their result is unknown, the source's
// columns stand in for it.
func (p *planRun) arrivalOf(t definition.Target, index int) arrival {
	table, a := p.out.Tables[index], arrival{SurveyedTable: p.surveyed[index]}
	source := p.Sources[max(slices.Index(p.SourceNames(), table.Source), 0)]
	a.isGuess = cmp.Or(source.Config[definition.TransformsKey], t.Config[definition.TransformsKey]) != ""
	applies := func(s definition.Step) bool { return s.Applies(table.Table) }
	if !slices.ContainsFunc(p.Next.Route(table.Source, t.Name), applies) {
		return a
	}
	result := p.tableAfterSteps(t, index)
	if result == nil || len(result.RecordKey()) != len(a.Table.RecordKey()) {
		a.isGuess = true
		return a
	}
	a.Table, a.origins = result, map[string]string{}
	for _, c := range p.rowsOfTargets[t.Name][index] {
		a.origins[c.Name], _ = c.Origin.(string)
	}
	a.isGuess = a.isGuess || slices.ContainsFunc(result.Columns, func(c record.Column) bool { return c.Untyped })
	return a
}

// mayAvoid reports whether a finding can be about columns that the target will not get.
func (a arrival) mayAvoid(f connectors.Finding) bool {
	return a.isGuess && isAboutColumns(f)
}

func isAboutColumns(f connectors.Finding) bool {
	return f.Code == connectors.CodeTableNotWritable || f.Code == connectors.CodeTableUnsuitable
}
