package planning

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// checkApplications checks the targets for applications, and the targets with type overrides. For
// other mirrors, it lists the objects that an application would miss.
func (p *planRun) checkApplications(ctx context.Context) {
	for _, m := range p.Next.With(api.RoleTarget) {
		t := p.Target(m.Part)
		if !slices.Contains(t.Endpoint.Target.Purposes, connectors.PurposeApplication) {
			continue
		}
		if t.For == "" && t.Shape == definition.ShapeMirror {
			p.adviseApplication(m, t)
		}
		if p.Down[t.Name] || !t.IsForApplication() && len(t.Types) == 0 {
			continue
		}
		err := withCopies(ctx, p.Change, m, func(sink contract.ApplicationTarget, copies contract.Copies) error {
			findings, err := sink.CheckSchema(ctx, copies)
			p.addFrom(m, api.SeverityWarning, findings)
			return err
		})
		if err != nil {
			p.add(api.SeverityWarning, m.Part, connectors.Finding{
				Code: connectors.CodeCheckFailed,
			}.WithMessage("The plan has not checked all types and values: %v", err))
		}
	}
}

// applicationAdviser is the part of contract.ApplicationTarget that targets without SQL have too.
type applicationAdviser interface {
	AdviseApplication(config map[string]string, tables []connectors.SurveyedTable) []connectors.Finding
}

func (p *planRun) adviseApplication(m stored.Member, t definition.Target) {
	var tables []connectors.SurveyedTable
	for _, i := range p.tablesFor(t) {
		tables = append(tables, p.surveyed[i])
	}
	_ = m.Call(func(plugin *connectors.Plugin, resolved definition.Settings) error { // the plan has reported such errors
		if sink, ok := pairing.TaskOf(plugin).(applicationAdviser); ok {
			p.addFrom(m, api.SeverityNote, sink.AdviseApplication(resolved, tables))
		}
		return nil
	})
}

// CreateSchemas gives each new target for an application its tables, before its sink creates them.
func CreateSchemas(ctx context.Context, c *revision.Change) error {
	for _, m := range c.Next.With(api.RoleTarget) {
		if t := c.Target(m.Part); !t.IsForApplication() || t.Shape != definition.ShapeMirror ||
			c.Old.Member(m.Name).Name != "" {
			continue
		}
		if c.Down[m.Part] { // its former sink has had the schema
			continue
		}
		err := withCopies(ctx, c, m, func(sink contract.ApplicationTarget, copies contract.Copies) error {
			return sink.CreateSchema(ctx, copies)
		})
		if err != nil {
			return fault.New(fault.Unavailable, "Cannot create the schema of target %s; try again: %v", m.Part, err)
		}
	}
	return nil
}

// withCopies calls f with a target's copies of each SQL source. It leaves out the tables that pass
// a step, because their copies have other values than the source.
func withCopies(ctx context.Context, c *revision.Change, m stored.Member,
	f func(contract.ApplicationTarget, contract.Copies) error,
) error {
	return withEnd(ctx, m, func(to *pairing.End) (err error) {
		sink, ok := to.Task.(contract.ApplicationTarget)
		for _, source := range c.Next.With(api.RoleSource) {
			if err != nil || !ok {
				break
			}
			err = withEnd(ctx, source, func(from *pairing.End) error {
				copies, err := unchangedCopies(ctx, c, source, m, from, to)
				if err != nil || len(copies.Tables) == 0 {
					return err
				}
				return f(sink, copies)
			})
		}
		return err
	})
}

func unchangedCopies(ctx context.Context, c *revision.Change, source, sink stored.Member, from, to *pairing.End,
) (contract.Copies, error) {
	copies := contract.Copies{Source: from.DB, Target: to.DB, Config: sink.WithOwner(sink.Config)}
	survey, err := from.Survey(ctx)
	if err != nil {
		return copies, err
	}
	own := c.Sources[slices.Index(c.SourceNames(), source.Part)]
	transformed := cmp.Or(own.Config[definition.TransformsKey], c.Target(sink.Part).Config[definition.TransformsKey]) != ""
	steps := c.Next.Route(source.Part, sink.Part)
	for _, t := range survey.Tables {
		name := t.Table.Database + "." + t.Table.Name
		stepped := slices.ContainsFunc(steps, func(s definition.Step) bool { return s.Applies(name) })
		if transformed || stepped || t.Definition == nil || !c.Next.Copies(sink, name) {
			continue
		}
		copied := contract.CopiedTable{SurveyedTable: t}
		if copied.Schema, copied.Name = to.Tables.Target(t.Table, t.Topic); c.Spec.ShardColumn != "" {
			copied.Reshaped = "the copy merges shards"
		}
		copies.Tables = append(copies.Tables, copied)
	}
	return copies, nil
}

// withEnd calls f with a connection to a member's SQL database. It does nothing for other members.
func withEnd(ctx context.Context, m stored.Member, f func(*pairing.End) error) error {
	return m.Call(func(p *connectors.Plugin, resolved definition.Settings) error {
		if p.Tables == nil {
			return nil
		}
		end, err := pairing.OfConnector(p, resolved, m.Part)
		if err != nil {
			return err
		}
		defer end.Close()
		if err := end.Connect(ctx); err != nil {
			return err
		}
		return f(end)
	})
}
