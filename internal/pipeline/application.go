package pipeline

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/pairing"
)

func (t target) isForApplication() bool { return t.For == connectors.PurposeApplication }

// drops reports whether a target follows the source's drops. An application's next migration may
// need the dropped names again.
func (t target) drops() bool { return t.OnDrop == "drop" || t.OnDrop == "" && t.isForApplication() }

// addSourceSystem tells a target for an application the system of the sources, if they have one.
func (d *definition) addSourceSystem(t target, c settings) {
	differs := func(s source) bool { return s.endpoint.System != d.sources[0].endpoint.System }
	if t.isForApplication() && len(d.sources) > 0 && !slices.ContainsFunc(d.sources, differs) {
		c[contract.SourceSystemKey] = d.sources[0].endpoint.System
	}
}

// checkApplications checks the targets for applications, and the targets with type overrides. For
// other mirrors, it lists the objects that an application would miss.
func (p *planner) checkApplications(ctx context.Context) {
	for _, m := range p.next.With(api.RoleTarget) {
		t := p.target(m.Part)
		if !slices.Contains(t.endpoint.Target.Purposes, connectors.PurposeApplication) {
			continue
		}
		if t.For == "" && t.Shape == shapeMirror {
			p.adviseApplication(m, t)
		}
		if p.down[t.Name] || !t.isForApplication() && len(t.Types) == 0 {
			continue
		}
		err := p.withCopies(ctx, m, func(sink contract.ApplicationTarget, copies contract.Copies) error {
			findings, err := sink.CheckSchema(ctx, copies)
			p.addFrom(m, api.SeverityWarning, findings)
			return err
		})
		if err != nil {
			p.add(api.SeverityWarning, m.Part, connectors.Finding{
				Code: connectors.CodeCheckFailed, Message: "The plan has not checked all types and values: " + err.Error(),
			})
		}
	}
}

// applicationAdviser is the part of contract.ApplicationTarget that targets without SQL have too.
type applicationAdviser interface {
	AdviseApplication(config map[string]string, tables []connectors.SurveyedTable) []connectors.Finding
}

func (p *planner) adviseApplication(m Member, t target) {
	var tables []connectors.SurveyedTable
	for _, i := range p.tablesFor(t) {
		tables = append(tables, p.surveyed[i])
	}
	_ = m.call(func(plugin *connectors.Plugin, resolved settings) error { // the plan has reported such errors
		if sink, ok := pairing.TaskOf(plugin).(applicationAdviser); ok {
			p.addFrom(m, api.SeverityNote, sink.AdviseApplication(resolved, tables))
		}
		return nil
	})
}

// createSchemas gives each new target for an application its tables, before its sink creates them.
func (c *change) createSchemas(ctx context.Context) error {
	for _, m := range c.next.With(api.RoleTarget) {
		if t := c.target(m.Part); !t.isForApplication() || t.Shape != shapeMirror || c.old.member(m.Name).Name != "" {
			continue
		}
		if c.down[m.Part] { // its former sink has had the schema
			continue
		}
		err := c.withCopies(ctx, m, func(sink contract.ApplicationTarget, copies contract.Copies) error {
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
func (c *change) withCopies(ctx context.Context, m Member, f func(contract.ApplicationTarget, contract.Copies) error,
) error {
	return m.withEnd(ctx, func(to *pairing.End) (err error) {
		sink, ok := to.Task.(contract.ApplicationTarget)
		for _, source := range c.next.With(api.RoleSource) {
			if err != nil || !ok {
				break
			}
			err = source.withEnd(ctx, func(from *pairing.End) error {
				copies, err := c.unchangedCopies(ctx, source, m, from, to)
				if err != nil || len(copies.Tables) == 0 {
					return err
				}
				return f(sink, copies)
			})
		}
		return err
	})
}

func (c *change) unchangedCopies(ctx context.Context, source, sink Member, from, to *pairing.End,
) (contract.Copies, error) {
	copies := contract.Copies{Source: from.DB, Target: to.DB, Config: sink.WithOwner(sink.Config)}
	survey, err := from.Survey(ctx)
	if err != nil {
		return copies, err
	}
	own := c.sources[slices.Index(c.sourceNames(), source.Part)]
	transformed := cmp.Or(own.Config[transformsKey], c.target(sink.Part).Config[transformsKey]) != ""
	steps := c.next.Route(source.Part, sink.Part)
	for _, t := range survey.Tables {
		name := t.Table.Database + "." + t.Table.Name
		stepped := slices.ContainsFunc(steps, func(s Step) bool { return s.Applies(name) })
		if transformed || stepped || t.Definition == nil || !c.next.Copies(sink, name) {
			continue
		}
		copied := contract.CopiedTable{SurveyedTable: t}
		if copied.Schema, copied.Name = to.Tables.Target(t.Table, t.Topic); c.spec.ShardColumn != "" {
			copied.Reshaped = "the copy merges shards"
		}
		copies.Tables = append(copies.Tables, copied)
	}
	return copies, nil
}

// withEnd calls f with a connection to a member's SQL database. It does nothing for other members.
func (m Member) withEnd(ctx context.Context, f func(*pairing.End) error) error {
	return m.call(func(p *connectors.Plugin, resolved settings) error {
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
