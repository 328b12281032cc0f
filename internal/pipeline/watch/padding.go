package watch

import (
	"context"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// paddingCheckEvery is long, because each check reads the catalogs of the sources.
const paddingCheckEvery = time.Hour

// paddingWatch warns of the targets for analytics that have the padded form of an earlier release.
type paddingWatch struct {
	index uint64
	next  time.Time
}

func (w *paddingWatch) check(ctx context.Context, p *stored.Pipeline, b *live.Board, now time.Time) error {
	if p.Index == w.index && now.Before(w.next) {
		return nil
	}
	w.index, w.next = p.Index, now.Add(logCheckAfterError)
	var warnings []api.PipelineProblem
	for _, sink := range p.With(api.RoleTarget) {
		if !p.IsForAnalytics(sink.Part) || sink.Config[config.TrimChar] != "" {
			continue
		}
		d, err := definition.Define(p.Spec)
		if err != nil {
			return err
		}
		columns, err := surveyPadded(ctx, p, sink)
		if err != nil {
			return err
		}
		if len(columns) > 0 {
			f := expansion.PaddingFinding(d.Target(sink.Part), columns, true)
			warnings = append(warnings, api.PipelineProblem{
				Severity: api.SeverityWarning, Code: string(f.Code), Part: sink.Part, Message: f.Message, Fix: f.Fix,
			})
		}
	}
	w.next = now.Add(paddingCheckEvery)
	b.SetWarnings(live.PaddingChore, warnings)
	return nil
}

// surveyPadded returns the padded columns of the tables that a sink copies.
func surveyPadded(ctx context.Context, p *stored.Pipeline, sink stored.Member) (columns []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, planning.PlanTime)
	defer cancel()
	for _, source := range p.With(api.RoleSource) {
		if !source.AsSource().PadsChar {
			continue
		}
		survey := &connectors.Survey{}
		err := source.Call(func(plugin *connectors.Plugin, resolved definition.Settings) (err error) {
			if surveyor, ok := plugin.NewSource().(connectors.Surveyor); ok {
				survey, err = surveyor.Survey(ctx, resolved)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		for _, t := range survey.Tables {
			table := t.Table.Database + "." + t.Table.Name
			for _, c := range t.Table.Columns {
				if source.DeclaresPadding(&c) && p.Copies(sink, table) {
					columns = append(columns, table+"."+c.Name)
				}
			}
		}
	}
	return columns, nil
}
