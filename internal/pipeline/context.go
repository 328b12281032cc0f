package pipeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// The context of a transaction is a header, which passes no step. So the source leaves out the
// columns that a mapping masks in the context table, and the plan names the other steps.

var managedContextKeys = settings{
	connectors.ContextTableKey: "context", connectors.ContextPrefixKey: "context", connectors.ContextExcludeKey: "context",
}

// checkContext checks a source's field context.
func (s source) checkContext(path string) error {
	own := settings{}
	for key := range managedContextKeys {
		if value, set := s.Config[key]; set {
			own[key] = value
		}
	}
	if err := checkManaged(path, own, managedContextKeys); err != nil || s.Context == nil {
		return err
	}
	c, path := s.Context, path+".context"
	needsSchema := s.endpoint.Source.Records || s.homeSchema() == ""
	switch {
	case !s.hasKey(connectors.ContextTableKey):
		return invalid(path, "only databases have transactions with a context")
	case c.Table == "" && c.Prefix == "":
		return invalid(path, "the context needs table or prefix")
	case c.Prefix != "" && !s.hasKey(connectors.ContextPrefixKey):
		return invalid(path+".prefix", "only PostgreSQL has messages with a prefix; use table instead")
	case strings.HasPrefix(c.Table, ".") || strings.HasSuffix(c.Table, "."):
		return invalid(path+".table", "write the name as table or schema.table")
	case c.Table != "" && needsSchema && !strings.Contains(c.Table, "."):
		return invalid(path+".table", "the source has several schemas, so write the name as schema.table")
	}
	return cmp.Or(checkText(path+".table", c.Table), checkText(path+".prefix", c.Prefix),
		each(path+".exclude", c.Exclude, checkText))
}

// contextTable returns the context table as schema.table, or "".
func (s source) contextTable() string {
	switch {
	case s.Context == nil || s.Context.Table == "":
		return ""
	case strings.Contains(s.Context.Table, "."):
		return s.Context.Table
	}
	return s.homeSchema() + "." + s.Context.Table
}

// addContextKeys adds the keys with which a source reads contexts.
func (d *definition) addContextKeys(c settings, s source) {
	if s.Context == nil {
		return
	}
	c[connectors.ContextTableKey], c[connectors.ContextPrefixKey] = s.contextTable(), s.Context.Prefix
	c[connectors.ContextExcludeKey] = strings.Join(d.excludedFromContext(s), ",")
}

// excludedFromContext returns the sorted members that a source with a context leaves out.
func (d *definition) excludedFromContext(s source) []string {
	excluded := slices.Clone(s.Context.Exclude)
	for _, mask := range d.contextMasks(s) {
		excluded = append(excluded, mask.columns...)
	}
	slices.Sort(excluded)
	return slices.Compact(excluded)
}

// contextMask is a step that would change the rows of a context table.
type contextMask struct {
	step Step
	// columns are the changed columns. The step may also change others, unless known is true.
	columns []string
	known   bool
}

func (d *definition) contextMasks(s source) (masks []contextMask) {
	table := s.contextTable()
	for _, step := range everyStep(d.spec) {
		if table == "" || !step.Applies(table) || keepsState(step.Keys) && step.Function == "" {
			continue
		}
		mask := contextMask{step: step}
		if m, err := mapping.Compile(step.Mapping, sampleCostMax); err == nil {
			if m.IsFilter() {
				continue
			}
			mask.columns, mask.known = m.Usage().Changed()
		}
		if s.endpoint.Source.Documents && slices.Contains(mask.columns, "doc") { // the context has its members
			mask.columns, mask.known = nil, false
		}
		masks = append(masks, mask)
	}
	return masks
}

// checkContextSource reports the problems of a source's context, and removes them from its survey.
func (p *planner) checkContextSource(m Member, survey *connectors.Survey) {
	survey.Findings = slices.DeleteFunc(survey.Findings, func(f connectors.Finding) bool {
		if f.Code == connectors.CodeNoContext {
			p.addFrom(m, api.SeverityError, []connectors.Finding{f})
		}
		return f.Code == connectors.CodeNoContext
	})
	s := p.sources[slices.Index(p.sourceNames(), m.Part)]
	if s.Context == nil {
		return
	}
	shape := contextShape{excluded: p.excludedFromContext(s)}
	if s.Context.Prefix == "" {
		shape.columns = survey.ContextColumns
	}
	p.contexts = append(p.contexts, shape)
	p.checkContextExclude(s, shape, survey.ContextColumns)
	for _, mask := range p.contextMasks(s) {
		p.checkContextMask(s, mask, survey.ContextColumns)
	}
}

// checkContextMask reports a step's effect on the context. columns is nil if they are unknown.
func (p *planner) checkContextMask(s source, mask contextMask, columns []string) {
	removed := slices.DeleteFunc(mask.columns, func(name string) bool {
		return columns != nil && !containsFold(columns, name) || containsFold(s.Context.Exclude, name)
	})
	if len(removed) > 0 {
		p.add(api.SeverityWarning, mask.step.Label, connectors.Finding{
			Code: connectors.CodeContextIncomplete,
			Message: fmt.Sprintf("The context of transactions lacks %s, which the step changes in the context table %s.",
				enumerate(removed), s.contextTable()),
			Fix: "To keep the values in the context, give the step tables without the context table.",
		})
	}
	isOfOtherTables := mask.step.owner != "" && !p.next.delivers(mask.step.owner, s.contextTable())
	if mask.known || isOfOtherTables || len(s.Context.Exclude) > 0 {
		return
	}
	severity := api.SeverityWarning
	if len(mask.step.Tables) > 0 { // the user has meant this table
		severity = api.SeverityError
	}
	p.add(severity, mask.step.Label, connectors.Finding{
		Code: connectors.CodeContextUnmasked,
		Message: fmt.Sprintf("The step may mask values of table %s, but the context of transactions passes no step, and "+
			"shows them.", s.contextTable()),
		Fix: "List the masked columns in the source's context.exclude, or give the step tables without the context table.",
	})
}

// checkContextReaders checks the mappings and conditions that read the context.
func (p *planner) checkContextReaders() {
	for _, step := range everyStep(p.spec) {
		usage := exprcolumns.Analyze(step.Mapping)
		if !usage.Uses("context") {
			continue
		}
		p.checkContextReads(step.Label, "The mapping", usage.ContextMembers)
		copies := func(t target) bool { return !t.endpoint.Target.Events && cmp.Or(step.owner, t.Name) == t.Name }
		if slices.ContainsFunc(p.targets, copies) {
			p.add(api.SeverityWarning, step.Label, connectors.Finding{
				Code: connectors.CodeContextIncomplete, Fix: "To keep each context, add an audit log as a target.",
				Message: "The mapping reads context, which is empty in loads and repairs. These replace its earlier " +
					"results in the copies, and comparisons cannot check them.",
			})
		}
	}
	for _, t := range p.targets {
		if usage := exprcolumns.Analyze(t.When); usage.Uses("context") {
			p.checkContextReads(t.Name, "The condition", usage.ContextMembers)
		}
	}
}

// checkContextRelease refuses a context that a worker of an earlier release would not attach.
func (p *planner) checkContextRelease(cluster Cluster) {
	for _, s := range p.sources {
		if s.Context != nil && !cluster.KnowsContext() {
			p.add(api.SeverityError, s.Name, connectors.Finding{
				Code: connectors.CodeNoContext, Fix: "Upgrade all nodes first.",
				Message: "A node runs an earlier release, which does not read the context of transactions.",
			})
		}
	}
}
