package planning

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/contract"
)

// placement lists the copies that one target gets, and the target's findings about them.
type placement struct {
	*planRun
	sink stored.Member
}

// place adds the copies of all tables in a target.
func (p placement) place(ctx context.Context, plugin *connectors.Plugin, resolved definition.Settings) (err error) {
	m, t := p.sink, p.Target(p.sink.Part)
	indexes := p.tablesFor(t)
	plans, surveyed := make([]connectors.TargetPlan, len(indexes)), make([]connectors.SurveyedTable, len(indexes))
	arrivals := make([]arrival, len(indexes))
	for n, i := range indexes {
		arrivals[n] = p.arrivalOf(t, i)
		surveyed[n] = arrivals[n].SurveyedTable
	}
	if plugin.Kind != connectors.KindSink {
		return fmt.Errorf("the class %s is not a sink", plugin.Class)
	}
	if sink, ok := plugin.NewSink().(connectors.TargetPlanner); ok && !t.Endpoint.Target.Events {
		if plans, err = sink.PlanTargets(ctx, m.WithOwner(resolved), surveyed); err != nil {
			return fmt.Errorf("cannot plan the copies: %w", err)
		}
	}
	names := p.NamingOf(t)
	var existing, foreign []string
	severity, wasCopied := severityOf(plans), definition.Selection(p.Old.Spec)
	for n, plan := range plans {
		table := &p.out.Tables[indexes[n]]
		planned := api.PlannedCopy{
			Target: m.Part, Name: cmp.Or(plan.Name, names.Name(table.Source, table.Table)), Exists: plan.Exists,
			Load: p.LoadsCopy(t, p.Next.InputOf(table.Table)), Query: config.NewRedactor(m.Config).Text(plan.Query),
		}
		if step := p.topicChooser(t, table.Table); step != "" {
			planned.Name = "(topics chosen by " + step + ")"
		}
		if !wasCopied(p.Next.InputOf(table.Table)) && !p.loadsOnly(*table) && t.Loads() {
			planned.Load = true // the source loads an added table without a request
		}
		if slices.Contains(p.Repaired, t.Name) && !planned.Load {
			planned.Repair = plan.Exists && hasOwnKey(p.surveyed[indexes[n]].Table)
			planned.Load = !planned.Repair
		}
		for _, column := range plan.Columns {
			planned.Columns = append(planned.Columns, api.PlannedColumn{
				Name: column.Name, SourceType: p.Next.End(table.Source).ShownType(column.SourceType),
				TargetType: column.TargetType, Loss: column.Loss,
			})
		}
		table.Copies = append(table.Copies, planned)
		isChanged := planned.Load || p.Old.Member(m.Name).Name == ""
		if isChanged {
			p.misfits.add(indexes[n], p.surveyed[indexes[n]].Table, t, plan, planned.Columns, arrivals[n].origins)
		}
		findings := p.owned.take(m.Part, planned.Name, isChanged, plan.Findings)
		for _, f := range findings {
			own := installationPlanner(p).severityOf(f, severity)
			if arrivals[n].mayAvoid(f) {
				own = api.SeverityWarning
			}
			if f.Code == connectors.CodeCollationFoldsKeys && p.Old.Member(m.Name).Name == "" {
				own = api.SeverityError // a running sink only waits at the first keys that collide
			}
			p.addFrom(m, own, []connectors.Finding{f})
		}
		if len(findings) < len(plan.Findings) { // no load will replace its rows
			continue
		}
		isLoaded := !slices.Contains(p.Repaired, t.Name) && p.Old.Member(m.Name).Name == ""
		if m.HasInstalledSchema() && p.ContinuesDatabase(p.Old, m) {
			plan.Foreign = false // the sink refuses the rows of an added table
		}
		replacesRows := plan.Exists && (plan.Foreign || !m.HasInstalledSchema())
		if plan.Foreign && !t.Overwrites() {
			foreign = append(foreign, planned.Name)
		} else if replacesRows && isLoaded && !p.loadsOnly(*table) {
			existing = append(existing, planned.Name)
		}
	}
	if len(foreign) > 0 {
		fix := "Choose another database or schema. To replace the rows, use --replace or on_existing: replace. " +
			"If they come from a backup of the source, use --adopt or on_existing: adopt."
		if m.HasInstalledSchema() {
			fix = "If the application's installer has written them, use --replace or on_existing: replace, and the " +
				"source's rows take their place. Otherwise choose another database."
		}
		p.add(api.SeverityError, m.Part, connectors.Finding{
			Code:    connectors.CodeTargetHasRows,
			Message: "These tables have rows that Millrace has not written: " + definition.Enumerate(foreign) + ".",
			Fix:     fix,
		})
	}
	if len(existing) > 0 {
		p.add(api.SeverityWarning, m.Part, connectors.Finding{
			Code:    connectors.CodeTargetHasRows,
			Message: "These tables exist, and the load replaces their rows: " + definition.Enumerate(existing) + ".",
			Fix: "To keep them as they are, choose another database or schema, or add routes. Rows of another shape " +
				"move to a table NAME__old_HASH.",
		})
	}
	return nil
}

// placeUnchecked lists a target whose check has failed, which would seem to get no table.
func (p placement) placeUnchecked() {
	t := p.Target(p.sink.Part)
	names := p.NamingOf(t)
	for _, i := range p.tablesFor(t) {
		table := &p.out.Tables[i]
		planned := api.PlannedCopy{Target: t.Name, Name: names.Name(table.Source, table.Table)}
		table.Copies = append(table.Copies, planned)
	}
}

// placeDown lists the copies in a target that is down, and warns of it.
func (p placement) placeDown(cause string) {
	m := p.sink
	if p.Down == nil {
		p.Down = map[string]bool{}
	}
	p.Down[m.Part] = true
	p.add(api.SeverityWarning, m.Part, connectors.Finding{
		Code:    connectors.CodeCheckFailed,
		Message: fmt.Sprintf("The plan has not checked the target, which is unavailable: %s", cause),
		Fix: "The edit can be applied now. The target keeps its present values until it returns, and then " +
			"catches up.",
	})
	t := p.Target(m.Part)
	names := p.NamingOf(t)
	for _, i := range p.tablesFor(t) {
		table := &p.out.Tables[i]
		planned := api.PlannedCopy{Target: t.Name, Name: names.Name(table.Source, table.Table)}
		planned.Load = p.LoadsCopy(t, p.Next.InputOf(table.Table))
		table.Copies = append(table.Copies, planned)
	}
}

// topicChooser returns the label of the last step that chooses a target's topics for a table, or "".
func (p placement) topicChooser(t definition.Target, table string) (label string) {
	if t.Endpoint.Target.Topics == nil {
		return ""
	}
	for _, step := range p.Next.Route(definition.AnySource, t.Name) {
		if step.Applies(table) && mapping.ChoosesTopic(step.Mapping) {
			label = step.Label
		}
	}
	return label
}

// hasOwnKey reports whether a table has a key, and not only the numbers that its source gives to rows.
func hasOwnKey(t *record.Table) bool {
	isRowNumber := func(at int) bool { return t.Columns[at].Name == contract.RowColumn }
	return t.HasKey() && !slices.ContainsFunc(t.Key, isRowNumber)
}

// severityOf returns the severity of a target's findings. They are errors if the target would get no table at all.
func severityOf(plans []connectors.TargetPlan) string {
	namesTable := func(f connectors.Finding) bool { return f.Table != "" }
	for _, plan := range plans {
		if plan.Exists || !slices.ContainsFunc(plan.Findings, namesTable) {
			return api.SeverityWarning
		}
	}
	return api.SeverityError
}
