package planning

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// contextCheck compares the contexts that the sources provide with the members that steps and targets read.
type contextCheck struct {
	// shapes has an entry for each source with a context.
	shapes []contextShape
}

// addSource reports the problems of a source's context, and removes them from its survey.
func (c *contextCheck) addSource(p *planRun, m stored.Member, survey *connectors.Survey) {
	survey.Findings = slices.DeleteFunc(survey.Findings, func(f connectors.Finding) bool {
		if f.Code == connectors.CodeNoContext {
			p.addFrom(m, api.SeverityError, []connectors.Finding{f})
		}
		return f.Code == connectors.CodeNoContext
	})
	s := p.Sources[slices.Index(p.SourceNames(), m.Part)]
	if s.Context == nil {
		return
	}
	shape := contextShape{excluded: expansion.ExcludedFromContext(&p.Change.Blueprint.Definition, s)}
	if s.Context.Prefix == "" {
		shape.columns = survey.ContextColumns
	}
	c.shapes = append(c.shapes, shape)
	checkContextExclude(p, s, shape, survey.ContextColumns)
	for _, mask := range expansion.ContextMasks(&p.Change.Blueprint.Definition, s) {
		checkContextMask(p, s, mask, survey.ContextColumns)
	}
}

// checkContextMask reports a step's effect on the context. columns is nil if they are unknown.
func checkContextMask(p *planRun, s definition.Source, mask expansion.ContextMask, columns []string) {
	removed := slices.DeleteFunc(mask.Columns, func(name string) bool {
		return columns != nil && !containsFold(columns, name) || containsFold(s.Context.Exclude, name)
	})
	if len(removed) > 0 {
		p.add(api.SeverityWarning, mask.Step.Label, connectors.Finding{
			Code: connectors.CodeContextIncomplete,
			Message: fmt.Sprintf("The context of transactions lacks %s, which the step changes in the context table %s.",
				definition.Enumerate(removed), s.ContextTable()),
			Fix: "To keep the values in the context, give the step tables without the context table.",
		})
	}
	isOfOtherTables := mask.Step.Owner != "" && !p.Next.Delivers(mask.Step.Owner, s.ContextTable())
	if mask.Known || isOfOtherTables || len(s.Context.Exclude) > 0 {
		return
	}
	severity := api.SeverityWarning
	if len(mask.Step.Tables) > 0 { // the user has meant this table
		severity = api.SeverityError
	}
	p.add(severity, mask.Step.Label, connectors.Finding{
		Code: connectors.CodeContextUnmasked,
		Message: fmt.Sprintf("The step may mask values of table %s, but the context of transactions passes no step, and "+
			"shows them.", s.ContextTable()),
		Fix: "List the masked columns in the source's context.exclude, or give the step tables without the context table.",
	})
}

// checkReaders checks the mappings and conditions that read the context.
func (c *contextCheck) checkReaders(p *planRun) {
	for _, step := range definition.EveryStep(p.Spec) {
		usage := exprcolumns.Analyze(step.Mapping)
		if !usage.Uses("context") {
			continue
		}
		c.checkReads(p, step.Label, "The mapping", usage.ContextMembers)
		copies := func(t definition.Target) bool {
			return !t.Endpoint.Target.Events && cmp.Or(step.Owner, t.Name) == t.Name
		}
		if slices.ContainsFunc(p.Targets, copies) {
			p.add(api.SeverityWarning, step.Label, connectors.Finding{
				Code: connectors.CodeContextIncomplete, Fix: "To keep each context, add an audit log as a target.",
				Message: "The mapping reads context, which is empty in loads and repairs. These replace its earlier " +
					"results in the copies, and comparisons cannot check them.",
			})
		}
	}
	for _, t := range p.Targets {
		if usage := exprcolumns.Analyze(t.When); usage.Uses("context") {
			c.checkReads(p, t.Name, "The condition", usage.ContextMembers)
		}
	}
}
