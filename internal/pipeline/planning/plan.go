package planning

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tabular"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/wording"
	"github.com/millrace/millrace/internal/telemetry/health"
	"github.com/millrace/millrace/internal/verify/contract"
)

// PlanTime is below the timeouts of REST and its client.
const PlanTime = 70 * time.Second

// Plan checks a spec against its sources and targets, and predicts the copies. It changes nothing.
func (s *Planner) Plan(ctx context.Context, spec api.PipelineSpec) (*api.PipelinePlan, error) {
	c, err := s.reviser.Prepare(ctx, spec)
	if err != nil {
		return nil, err
	}
	plan := s.PlanChange(ctx, c)
	s.PlanReports(ctx, c.Next.Spec, plan)
	return plan, nil
}

// Survey plans a new pipeline that has only a source so far.
func (s *Planner) Survey(ctx context.Context, in api.SurveyRequest) (*api.PipelinePlan, error) {
	d := &definition.Definition{Spec: api.PipelineSpec{Name: in.Name, Sources: []api.PipelineSource{in.Source}}}
	if err := cmp.Or(definition.CheckName("pipeline", in.Name), d.AddSource("source", in.Source)); err != nil {
		return nil, definition.RefuseSpec(err)
	}
	if _, err := s.live.Get(in.Name); err == nil {
		text := fmt.Sprintf("Pipeline %s already exists; choose another name", in.Name)
		return nil, &fault.Error{Kind: fault.Conflict, Text: text, Field: "pipeline"}
	}
	next := &stored.Pipeline{Members: expansion.NewBlueprint(d).Expand(expansion.NewLayout(s.cluster.TopicPrefix(), ""))}
	c := &revision.Change{
		Blueprint: expansion.NewBlueprint(d), Old: &stored.Pipeline{}, Next: next, Action: api.PlanCreate,
		Changes: []api.KeyChange{},
	}
	return s.PlanChange(ctx, c), nil
}

// Refusal returns the errors of a plan as one error, or nil if it has none.
func Refusal(plan *api.PipelinePlan) error {
	var lines []string
	for _, p := range plan.Problems {
		if p.Severity == api.SeverityError {
			lines = append(lines, status.DescribeProblem(p))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return fault.New(fault.Invalid, "The plan of pipeline %s has errors; nothing was changed:\n%s",
		plan.Name, strings.Join(lines, "\n"))
}

// planRun collects a plan.
type planRun struct {
	*revision.Change
	out *api.PipelinePlan
	// wordings has the wordings that problems have needed, by the names of their members.
	wordings map[string]wording.Wording
	// surveyed has one entry for each of out.Tables.
	surveyed []connectors.SurveyedTable
	// owners has the target for each index of a table that only this target's steps create.
	owners map[int]string

	// These checks keep facts from one phase of the plan for a later one.
	owned     ownedCopies
	oldValues oldValueCheck
	contexts  contextCheck
}

// planContext returns the context for calls of connectors.
func (s *Planner) planContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(s.live.WithHome(ctx), PlanTime)
}

// tablesFor returns the indexes of the tables that a target gets.
func (p *planRun) tablesFor(t definition.Target) (indexes []int) {
	selected := definition.Matcher(t.Tables...)
	for i, table := range p.out.Tables {
		if cmp.Or(p.owners[i], t.Name) == t.Name && (len(t.Tables) == 0 || selected(table.Table)) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// PlanChange checks a prepared change against its systems. It changes nothing there.
func (s *Planner) PlanChange(ctx context.Context, c *revision.Change) *api.PipelinePlan {
	ctx, cancel := s.planContext(ctx)
	defer cancel()
	p := &planRun{Change: c, out: &api.PipelinePlan{
		Name: c.Spec.Name, Action: c.Action, Changes: c.Changes,
		Tables: []api.PlannedTable{}, Problems: []api.PipelineProblem{},
	}}
	if c.Action == api.PlanReload || len(c.Loads)+len(c.Repaired) > 0 {
		if err := c.Old.RefuseAfterCutover(); err != nil {
			p.add(api.SeverityError, "pipeline", connectors.Finding{Code: connectors.CodeTargetHasRows, Message: err.Error()})
			return p.out
		}
	}
	kept := s.checkKeptTargets(ctx, c)
	for _, m := range c.Next.Members {
		if m.Role == api.RoleTarget && p.owners == nil { // all sources come before it
			p.addSums()
		}
		check := kept[m.Name]
		if check == nil {
			check = &memberCheck{problems: s.cluster.Check(ctx, m.Config)}
		}
		problems := check.problems
		for _, problem := range problems {
			p.out.Problems = append(p.out.Problems, p.wordingOf(m).DescribeRefusal(problem))
		}
		p.addRemarks(m, len(problems) > 0)
		var err error
		switch {
		case len(problems) > 0 && m.Role == api.RoleSource && c.Next.Returns:
			p.surveyRefused(ctx, m)
		case len(problems) > 0 && m.Role == api.RoleSource:
			s.listChoosableTables(ctx, p, m, problems)
		case len(problems) > 0:
		case len(check.outage) > 0:
			p.placeDown(m, p.wordingOf(m).DescribeRefusal(check.outage[0]).Message)
		case m.Role == api.RoleSource:
			err = m.Call(func(plugin *connectors.Plugin, resolved definition.Settings) error {
				return p.survey(ctx, m, plugin, resolved)
			})
		case m.Role == api.RoleTarget:
			if err = (installationPlanner{p, m}).decide(ctx); err != nil {
				break
			}
			err = m.Call(func(plugin *connectors.Plugin, resolved definition.Settings) error {
				return p.place(ctx, m, plugin, resolved)
			})
		}
		if err != nil {
			code, _ := connectors.CodeOf(err)
			p.add(api.SeverityError, m.Part, connectors.Finding{
				Code: cmp.Or(code, connectors.CodeCheckFailed), Message: configdef.PipelineText(err),
				Mentions: configdef.MentionsOf(err),
			})
		}
		if len(problems)+len(check.outage) == 0 && err == nil {
			p.tryComparisonLogin(ctx, m)
		}
		if m.Role == api.RoleTarget && len(p.Targets) > 1 && (len(problems) > 0 || err != nil) {
			p.placeUnchecked(p.Target(m.Part))
		}
	}
	if Refusal(p.out) == nil {
		p.checkPatterns()
		p.checkRecordTables()
		p.oldValues = s.newOldValueCheck(ctx, c)
		p.checkSteps(ctx)
		p.checkProtection()
		p.checkRemovedMasks()
		p.checkSavedRows(s.live.SavedBookOf(c.Spec.Name).List())
		p.contexts.checkReaders(p)
		p.checkContextRelease(s.cluster)
		p.checkKeysRelease(s.cluster.KnowsContext)
		p.checkStepsBehindKafka()
		s.noteCreatedTables(p)
		for _, f := range s.live.FunctionsOf(p.Next) {
			p.checkQueueing(f)
		}
		p.out.Calls = forecast{p}.calls()
		p.noteLaterCalls()
		s.notePolledTables(p)
		p.checkEventGaps()
		s.checkUndelivered(ctx, p)
		p.checkUnmaskable()
		p.checkContinuityRelease(s.cluster.KnowsContext)
		s.checkHeldBack(ctx, p)
		s.checkTransactions(ctx, p)
		p.checkPastRows()
		s.checkExcludedTables(ctx, p)
		p.checkHostAliases(ctx)
		p.checkApplications(ctx)
		p.checkAnswers(ctx)
		p.checkEnums()
		p.checkCollisions(ctx, s.foreignCopies(ctx, p))
		s.checkReaders(p)
	}
	p.owned.report(p)
	p.finishProblems()
	return p.out
}

// add adds findings to the plan. part names a source, target or step, or a key of the file.
func (p *planRun) add(severity, part string, findings ...connectors.Finding) {
	for _, f := range findings {
		f.Fix, f.PipelineFix = cmp.Or(f.PipelineFix, f.Fix), ""
		if f.Action == connectors.ActionExclude { // no command can change a pipeline that is only planned
			f.Fix, f.Action = strings.TrimPrefix(f.Fix+", or add the table to exclude", ", or "), ""
		}
		problem := api.PipelineProblem{
			Severity: severity, Code: string(f.Code), Action: string(f.Action), Part: part, Table: f.Table,
			Message: f.Message, Routine: f.Routine, Fix: health.Advisor{Pipeline: p.Spec.Name}.Fix(f),
		}
		if f.Mentions != (configdef.Mentions{}) && p.Next.End(part).Name != "" {
			problem = p.wordingOf(p.Next.End(part)).WordProblem(problem, f.Mentions)
		}
		problem.Message = tabular.NamePipeline(problem.Message, p.Spec.Name)
		p.out.Problems = append(p.out.Problems, problem)
	}
}

// addFrom adds the findings of a connector, which has seen resolved secrets.
func (p *planRun) addFrom(m stored.Member, severity string, findings []connectors.Finding) {
	for _, f := range findings {
		p.add(severity, m.Part, f.Redact(config.NewRedactor(m.Config).Text))
	}
}

// survey adds the tables of a source.
func (p *planRun) survey(
	ctx context.Context, m stored.Member, plugin *connectors.Plugin, resolved definition.Settings,
) error {
	surveyor, ok := plugin.NewSource().(connectors.Surveyor)
	if !ok {
		p.add(api.SeverityWarning, m.Part, connectors.Finding{
			Code: connectors.CodeCheckFailed, Message: "The source cannot list its tables in advance.",
		})
		return nil
	}
	survey, err := surveyor.Survey(ctx, resolved)
	if code, _ := connectors.CodeOf(err); code == connectors.CodeRecordUnfit {
		return err
	}
	if err != nil {
		return fmt.Errorf("cannot list the tables: %w", err)
	}
	p.contexts.addSource(p, m, survey)
	for _, f := range survey.Findings {
		p.addFrom(m, p.surveySeverity(m, f), []connectors.Finding{f})
	}
	p.addFrom(m, api.SeverityNote, survey.Notes)
	for _, loss := range expansion.FormatLosses(m.Config) {
		p.add(api.SeverityWarning, m.Part, connectors.Finding{
			Code: connectors.CodeValuesChanged, Message: loss, Fix: "Use the default format, canal-json.",
		})
	}
	if len(survey.Tables) == 0 && len(survey.Findings) == 0 {
		p.add(api.SeverityWarning, m.Part, connectors.Finding{
			Code:    connectors.CodeNoTables,
			Message: "The source has no matching table yet.",
			Fix:     "Check the database's name, the table patterns, and the user's privileges.",
		})
	}
	slices.SortFunc(survey.Tables, func(a, b connectors.SurveyedTable) int { return cmp.Compare(a.Topic, b.Topic) })
	for _, t := range survey.Tables {
		var columns []string
		for i, column := range t.Table.Columns {
			if !slices.Contains(t.Table.RecordKey(), i) {
				columns = append(columns, column.Name)
			}
		}
		p.out.Tables = append(p.out.Tables, api.PlannedTable{
			Source: m.Part, Table: t.Table.Database + "." + t.Table.Name, Rows: t.Rows, Bytes: t.Bytes,
			ValueColumns: columns, Copies: []api.PlannedCopy{},
		})
	}
	p.surveyed = append(p.surveyed, survey.Tables...)
	p.NoteShapes(m, survey.Tables)
	return nil
}

// place adds the copies of all tables in a target.
func (p *planRun) place(
	ctx context.Context, m stored.Member, plugin *connectors.Plugin, resolved definition.Settings,
) (err error) {
	t := p.Target(m.Part)
	indexes := p.tablesFor(t)
	plans, surveyed := make([]connectors.TargetPlan, len(indexes)), make([]connectors.SurveyedTable, len(indexes))
	for n, i := range indexes {
		surveyed[n] = p.surveyed[i]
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
			column.SourceType = p.Next.End(table.Source).ShownType(column.SourceType)
			planned.Columns = append(planned.Columns, api.PlannedColumn(column))
		}
		table.Copies = append(table.Copies, planned)
		isChanged := planned.Load || p.Old.Member(m.Name).Name == ""
		findings := p.owned.take(m.Part, planned.Name, isChanged, plan.Findings)
		for _, f := range findings {
			p.addFrom(m, installationPlanner{p, m}.severityOf(table, f, severity), []connectors.Finding{f})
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
func (p *planRun) placeUnchecked(t definition.Target) {
	names := p.NamingOf(t)
	for _, i := range p.tablesFor(t) {
		table := &p.out.Tables[i]
		table.Copies = append(table.Copies, api.PlannedCopy{Target: t.Name, Name: names.Name(table.Source, table.Table)})
	}
}

// hasOwnKey reports whether a table has a key, and not only the numbers that its source gives to rows.
func hasOwnKey(t *record.Table) bool {
	return t.HasKey() && !slices.ContainsFunc(t.Key, func(at int) bool { return t.Columns[at].Name == contract.RowColumn })
}

// severityOf returns the severity of a target's findings. They are errors if the target would get no table at all.
func severityOf(plans []connectors.TargetPlan) string {
	for _, plan := range plans {
		if plan.Exists || !slices.ContainsFunc(plan.Findings, func(f connectors.Finding) bool { return f.Table != "" }) {
			return api.SeverityWarning
		}
	}
	return api.SeverityError
}

// checkPatterns reports patterns that match no table. For a step that is an error, because a misspelled name would let
// the table pass unmasked.
func (p *planRun) checkPatterns() {
	fields := fieldsOfParts(p.Spec)
	var tableNames []string
	for _, t := range p.out.Tables {
		tableNames = append(tableNames, t.Table, t.Table[strings.IndexByte(t.Table, '.')+1:])
	}
	warning := func(string) string { return api.SeverityWarning }
	check := func(severity func(pattern string) string, part, field string, patterns ...string) {
		for i, pattern := range patterns {
			matches := definition.Matcher(pattern)
			if !slices.ContainsFunc(p.out.Tables, func(t api.PlannedTable) bool { return matches(t.Table) }) {
				fix := "Check its spelling and case. Patterns are table or schema.table, and * is the only wildcard."
				namesContext := func(s definition.Source) bool { return s.ContextTable() != "" && matches(s.ContextTable()) }
				if part == "steps" && slices.ContainsFunc(p.Sources, namesContext) {
					fix = "The context passes no step. Remove the pattern, and list the columns in the source's context.exclude."
				}
				p.add(severity(pattern), part, connectors.Finding{
					Code: connectors.CodeNoMatch, Fix: fix,
					Message: fmt.Sprintf("No copied table matches %q.", pattern) + suggestName(pattern, tableNames),
				})
				p.out.Problems[len(p.out.Problems)-1].Field = definition.Item(field, i)
			}
		}
	}
	check(warning, "tables", "tables", p.Spec.Tables...)
	for _, table := range p.Spec.Paused {
		if !slices.ContainsFunc(p.out.Tables, func(t api.PlannedTable) bool { return t.Table == table }) {
			p.add(api.SeverityWarning, "paused", connectors.Finding{
				Code: connectors.CodeNoMatch, Message: fmt.Sprintf("No copied table has the name %q.", table),
				Fix: "Check its spelling and case. Write each table as schema.table, without wildcards.",
			})
		}
	}
	for i, r := range p.Spec.Routes {
		check(warning, "routes", definition.Item("routes", i)+".from", r.From)
	}
	for _, step := range definition.EveryStep(p.Spec) {
		severity := func(pattern string) string { return p.patternSeverity(step, pattern) }
		check(severity, "steps", fields[step.Label]+".tables", step.Tables...)
	}
	for _, t := range p.Targets {
		check(warning, t.Name, fields[t.Name]+".tables", t.Tables...)
		p.checkTypeMatches(t)
		p.checkLayoutMatches(t)
	}
}

// stepSeverity returns the severity of a step that does not fit the tables.
func (p *planRun) stepSeverity() string {
	if len(p.out.Tables) == 0 || p.Next.ID == p.Old.ID && !p.ChangesSteps() { // the table may not exist yet, or no longer
		return api.SeverityWarning
	}
	return api.SeverityError
}

// checkHostAliases finds a target that is the source's database under another address.
func (p *planRun) checkHostAliases(ctx context.Context) {
	for _, s := range p.Sources {
		for _, t := range p.Targets {
			if !p.Down[t.Name] && definition.Overlaps(s, t) && !s.SharesServer(t.Location) &&
				revision.SiteOf(s.Location, p.Next.Members, s.Name).IsAliasOf(ctx,
					revision.SiteOf(t.Location, p.Next.Members, t.Name)) {
				p.add(api.SeverityError, t.Name, connectors.Finding{
					Code:    connectors.CodeTargetIsSource,
					Message: fmt.Sprintf("The target has the server and the database of the source %q.", s.Name),
					Fix:     "Choose another database, or write the host and the port in the same way in both URLs.",
				})
			}
		}
	}
}

// locate identifies a table of a target across pipelines.
func locate(t definition.Target, name string) string {
	if locate := t.Endpoint.Target.Locate; locate != nil {
		name = locate(&t.Address, t.Config, name)
	}
	return fmt.Sprintf("%q", append(t.Servers(), t.Endpoint.Class, t.Path, name))
}

// foreignCopies describes the tables that other pipelines write, by their locations.
func (s *Planner) foreignCopies(ctx context.Context, p *planRun) map[string]string {
	owners := map[string]string{}
	for _, other := range s.live.All() {
		d, err := definition.Define(other.Spec)
		if err != nil || other.Spec.Name == p.Spec.Name {
			continue
		}
		tables := append(s.live.Observe(other).Tables(), p.sharedWith(d)...)
		for _, t := range d.Targets {
			t, names := p.unalias(ctx, t, other.Members), d.NamingOf(t)
			for _, table := range tables {
				if !t.Endpoint.Target.Events && other.Delivers(t.Name, table.Table) {
					owners[locate(t, names.Name(table.Source, table.Table))] = table.Table + " of pipeline " + other.Spec.Name
				}
			}
		}
	}
	return owners
}

// sharedWith returns the planned tables that another pipeline copies too. That one reports none while it is down.
func (p *planRun) sharedWith(other *definition.Definition) (shared []api.PipelineTable) {
	selected, names := definition.Selection(other.Spec), p.SourceNames()
	for _, table := range p.out.Tables {
		own := p.Sources[slices.Index(names, table.Source)]
		for _, s := range other.Sources {
			if s.SharesServer(own.Location) && s.Path == own.Path && selected(table.Table) {
				shared = append(shared, api.PipelineTable{Source: s.Name, Table: table.Table})
			}
		}
	}
	return shared
}

// checkCollisions refuses two writers of one target table, unless they are shards. Each would delete the other's rows.
func (p *planRun) checkCollisions(ctx context.Context, foreign map[string]string) {
	owners := map[string]string{}
	for _, t := range p.Targets {
		if t.Endpoint.Target.Events {
			continue
		}
		t, names, shards := p.unalias(ctx, t, p.Next.Members), p.NamingOf(t), map[string]bool{}
		for _, i := range p.tablesFor(t) {
			table := p.out.Tables[i]
			name := names.Name(table.Source, table.Table)
			location, writer := locate(t, name), fmt.Sprintf("%s (%s to %s)", table.Table, table.Source, t.Name)
			owner, taken := owners[location]
			if !taken && !p.recordDecides(t, table) {
				owner, taken = foreign[location]
			}
			if taken && !shards[location] {
				p.add(api.SeverityError, t.Name, connectors.Finding{
					Code:    connectors.CodeNameConflict,
					Table:   table.Table,
					Message: fmt.Sprintf("%s and %s would both be written to %s.", owner, writer, name),
					Fix:     "Add a route that renames one of them. To merge shards within one pipeline, set shard_column.",
				})
			}
			owners[location], shards[location] = writer, p.Spec.ShardColumn != ""
		}
	}
}

func (p *planRun) note(part, message string) {
	p.out.Problems = append(p.out.Problems, api.PipelineProblem{Severity: api.SeverityNote, Part: part, Message: message})
}

// noteRoutine adds a note that every pipeline with such a part gets.
func (p *planRun) noteRoutine(part, message string) {
	p.out.Problems = append(p.out.Problems, api.PipelineProblem{
		Severity: api.SeverityNote, Part: part, Message: message, Routine: true,
	})
}
