package pipeline

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/padding"
)

// A copy has char(n) either with its padding or without it. A mix would give one row two keys. So a
// target keeps its form, and only a load that replaces all rows may change it.

const setTrimChar = config.TrimChar + `: "true" in the target's config`

// paddingRule chooses the form of each target. The zero value trims only at the user's request.
type paddingRule struct {
	// former is the stored pipeline, also if all its connectors are replaced.
	former *Pipeline
	// allNodesTrim is false while a node runs a release without config.TrimChar.
	allNodesTrim func() bool
}

// keyFor returns a target's default of config.TrimChar, or "".
func (r paddingRule) keyFor(t target) string {
	if r.former == nil {
		return ""
	}
	if old := r.former.End(t.Name); old.Config[config.ConnectorClass] == t.endpoint.Class {
		if old.trimsChar() {
			return old.Config[config.TrimChar]
		}
		if r.former.isForAnalytics(t.Name) || t.Shape != shapeMirror {
			return ""
		}
	}
	if t.For == connectors.PurposeAnalytics && r.allNodesTrim() {
		return "true"
	}
	return ""
}

func (p *Pipeline) isForAnalytics(target string) bool {
	return slices.ContainsFunc(p.Spec.Targets, func(t api.PipelineTarget) bool {
		return nameOf(t) == target && t.For == connectors.PurposeAnalytics
	})
}

func (m Member) trimsChar() bool {
	return strings.EqualFold(strings.TrimSpace(m.Config[config.TrimChar]), "true")
}

// declaresPadding reports whether a source's messages show that a column is padded. Only Canal JSON
// has the source's types, and for an array of a domain it has only the domain's name.
func (m Member) declaresPadding(c *record.Column) bool {
	format := convert.NameOf(m.Config[config.ValueConverter])
	return padding.Has(c) && (format == "" || format == convert.CanalJSON)
}

// isPadded reports whether the source pads a column's values, and the target's type compares that.
func (c copiedColumn) isPadded() bool {
	has := padding.Has(c.Column) || c.Items != nil && padding.Has(c.Items)
	return has && c.source.AsSource().PadsChar && !padding.Has(&record.Column{Type: c.targetType()})
}

// noteLastingPadding names the padding that config.TrimChar does not remove.
func (p *planner) noteLastingPadding(t target, columns []copiedColumn) {
	var undeclared, stepped []string
	for _, c := range columns {
		reads := func(s Step) bool {
			return s.Applies(c.table.Database+"."+c.table.Name) && (s.Mapping == "" || strings.Contains(s.Mapping, c.Name))
		}
		switch {
		case !c.isPadded():
		case !c.source.declaresPadding(c.Column):
			undeclared = append(undeclared, c.fullName())
		case p.next.End(t.Name).trimsChar() && slices.ContainsFunc(p.next.Route(c.source.Part, t.Name), reads):
			stepped = append(stepped, c.fullName())
		}
	}
	p.noteAnswers(t, "Arrays of domains, and formats other than canal-json, keep the padding of char(n) in", undeclared,
		"Compare rtrim(value).")
	p.noteAnswers(t, "Steps get char(n) with its padding, which stays in new or renamed columns made of", stepped,
		"Trim such a value in the step, as in row.name.trim().")
}

// paddingFinding describes the columns whose padding a target compares.
func paddingFinding(t target, columns []string, exists bool) connectors.Finding {
	fix := "Set " + setTrimChar + "."
	switch {
	case exists && t.Shape != shapeMirror:
		fix = "Compare rtrim(column). Past rows cannot change, so only a new target can have " + config.TrimChar + "."
	case exists:
		fix += " That loads the target again."
	case t.For == "" && slices.Contains(t.endpoint.Target.Purposes, connectors.PurposeAnalytics):
		fix = "Use --for analytics or for: analytics."
	}
	return connectors.Finding{
		Code: connectors.CodeAnswersDiffer, Fix: fix,
		Message: "The copy keeps the padding of char(n), so filters and joins miss rows: " +
			enumerateColumns(columns) + ".",
	}
}

// checkPadding names the columns that keep their padding, and refuses a mix of both forms.
func (p *planner) checkPadding(t target, columns []copiedColumn) {
	var padded, lasting []string
	for _, c := range columns {
		if !c.isPadded() || !c.source.declaresPadding(c.Column) {
			continue
		}
		padded = append(padded, c.fullName())
		if c.copy.Exists && (t.Shape != shapeMirror || c.copy.Repair) {
			lasting = append(lasting, c.copy.Name)
		}
	}
	sink, old := p.next.End(t.Name), p.old.End(t.Name)
	changes, isChosen := sink.trimsChar() != old.trimsChar(), t.Config[config.TrimChar] != ""
	refuse := func(message, fix string) {
		p.add(api.SeverityError, t.Name, connectors.Finding{Code: connectors.CodeAnswersDiffer, Message: message, Fix: fix})
	}
	mix := "These tables keep their rows, and could get char(n) both with and without padding: " + enumerate(lasting) + "."
	switch {
	case changes && sink.trimsChar() && !p.padding.allNodesTrim():
		refuse("A node runs an earlier release, which ignores "+config.TrimChar+".", "Upgrade all nodes first.")
	case changes && len(lasting) > 0 && old.Name != "":
		refuse(mix, "Leave "+config.TrimChar+" as it was, or choose another database or schema.")
	case changes && len(lasting) > 0 && !isChosen:
		refuse(mix, "Set "+setTrimChar+` if their values have no trailing blanks, and otherwise "false".`)
	case len(padded) > 0 && !sink.trimsChar() && !isChosen:
		p.add(api.SeverityNote, t.Name, paddingFinding(t, padded, old.Name != ""))
	}
}

// paddingCheckEvery is long, because each check reads the catalogs of the sources.
const paddingCheckEvery = time.Hour

// paddingWatch warns of the targets for analytics that have the padded form of an earlier release.
type paddingWatch struct {
	index uint64
	next  time.Time
}

func (w *paddingWatch) check(ctx context.Context, p *Pipeline, b *board, now time.Time) error {
	if p.Index == w.index && now.Before(w.next) {
		return nil
	}
	w.index, w.next = p.Index, now.Add(logCheckAfterError)
	var warnings []api.PipelineProblem
	for _, sink := range p.With(api.RoleTarget) {
		if !p.isForAnalytics(sink.Part) || sink.Config[config.TrimChar] != "" {
			continue
		}
		d, err := define(p.Spec)
		if err != nil {
			return err
		}
		columns, err := p.surveyPadded(ctx, sink)
		if err != nil {
			return err
		}
		if len(columns) > 0 {
			f := paddingFinding(d.target(sink.Part), columns, true)
			warnings = append(warnings, api.PipelineProblem{
				Severity: api.SeverityWarning, Code: string(f.Code), Part: sink.Part, Message: f.Message, Fix: f.Fix,
			})
		}
	}
	w.next = now.Add(paddingCheckEvery)
	b.setWarnings(paddingChore, warnings)
	return nil
}

// surveyPadded returns the padded columns of the tables that a sink copies.
func (p *Pipeline) surveyPadded(ctx context.Context, sink Member) (columns []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, planTime)
	defer cancel()
	for _, source := range p.With(api.RoleSource) {
		if !source.AsSource().PadsChar {
			continue
		}
		survey := &connectors.Survey{}
		err := source.call(func(plugin *connectors.Plugin, resolved settings) (err error) {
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
				if source.declaresPadding(&c) && p.Copies(sink, table) {
					columns = append(columns, table+"."+c.Name)
				}
			}
		}
	}
	return columns, nil
}
