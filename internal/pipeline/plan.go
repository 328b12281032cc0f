package pipeline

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
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/health"
	"github.com/millrace/millrace/internal/verify/contract"
)

// planTime is below the timeouts of REST and its client.
const planTime = 70 * time.Second

// Plan checks a spec against its sources and targets, and predicts the copies. It changes nothing.
func (s *Service) Plan(ctx context.Context, spec api.PipelineSpec) (*api.PipelinePlan, error) {
	c, err := s.prepare(ctx, spec)
	if err != nil {
		return nil, err
	}
	plan := s.plan(ctx, c)
	s.planReports(ctx, c.next.Spec, plan)
	return plan, nil
}

// Survey plans a new pipeline that has only a source so far.
func (s *Service) Survey(ctx context.Context, in api.SurveyRequest) (*api.PipelinePlan, error) {
	d := &definition{spec: api.PipelineSpec{Name: in.Name, Sources: []api.PipelineSource{in.Source}}}
	if err := cmp.Or(checkName("pipeline", in.Name), d.addSource("source", in.Source)); err != nil {
		return nil, refuseSpec(err)
	}
	if _, err := s.Get(in.Name); err == nil {
		text := fmt.Sprintf("Pipeline %s already exists; choose another name", in.Name)
		return nil, &fault.Error{Kind: fault.Conflict, Text: text, Field: "pipeline"}
	}
	next := &Pipeline{Members: d.expand(newLayout(s.cluster.TopicPrefix(), ""))}
	c := &change{definition: d, old: &Pipeline{}, next: next, action: api.PlanCreate, changes: []api.KeyChange{}}
	return s.plan(ctx, c), nil
}

// Refusal returns the errors of a plan as one error, or nil if it has none.
func Refusal(plan *api.PipelinePlan) error {
	var lines []string
	for _, p := range plan.Problems {
		if p.Severity == api.SeverityError {
			lines = append(lines, describeProblem(p))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return fault.New(fault.Invalid, "The plan of pipeline %s has errors; nothing was changed:\n%s",
		plan.Name, strings.Join(lines, "\n"))
}

func describeProblem(p api.PipelineProblem) string {
	if p.Fix == "" {
		return p.Part + ": " + p.Message
	}
	message := p.Message
	if !strings.HasSuffix(message, "?") {
		message = strings.TrimSuffix(message, ".") + "."
	}
	return p.Part + ": " + message + " Fix: " + p.Fix
}

// call runs f with the member's plugin and its resolved config. The error contains no resolved secret.
func (m Member) call(f func(p *connectors.Plugin, resolved settings) error) error {
	p, ok := connectors.Lookup(m.Config[config.ConnectorClass])
	if !ok {
		return fmt.Errorf("this node lacks the plugin %s", m.Config[config.ConnectorClass])
	}
	resolved, problems := config.Resolve(m.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	return config.NewRedactor(m.Config).Error(f(tabular.Adapt(p, resolved), resolved))
}

// planner collects a plan.
type planner struct {
	*change
	out *api.PipelinePlan
	// surveyed has one entry for each of out.Tables.
	surveyed []connectors.SurveyedTable
	// owners has the target for each index of a table that only this target's steps create.
	owners map[int]string
	// owned has the copies that belong to other pipelines or to applications.
	owned []ownedTables
	// undeclared has the functions whose old rows are needed, but which are not deterministic.
	undeclared map[string]bool
	// contexts has an entry for each source with a context.
	contexts []contextShape
}

// planContext returns the context for calls of connectors.
func (s *Service) planContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(s.WithHome(ctx), planTime)
}

// WithHome returns a context in which connectors find the cluster's own Kafka.
func (s *Service) WithHome(ctx context.Context) context.Context {
	return kafka.WithHome(ctx, s.cluster.Kafka())
}

// tablesFor returns the indexes of the tables that a target gets.
func (p *planner) tablesFor(t target) (indexes []int) {
	selected := matcher(t.Tables...)
	for i, table := range p.out.Tables {
		if cmp.Or(p.owners[i], t.Name) == t.Name && (len(t.Tables) == 0 || selected(table.Table)) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

func (s *Service) plan(ctx context.Context, c *change) *api.PipelinePlan {
	ctx, cancel := s.planContext(ctx)
	defer cancel()
	p := &planner{change: c, out: &api.PipelinePlan{
		Name: c.spec.Name, Action: c.action, Changes: c.changes,
		Tables: []api.PlannedTable{}, Problems: []api.PipelineProblem{},
	}}
	if c.action == api.PlanReload || len(c.loads)+len(c.repaired) > 0 {
		if err := c.old.RefuseAfterCutover(); err != nil {
			p.add(api.SeverityError, "pipeline", connectors.Finding{Code: connectors.CodeTargetHasRows, Message: err.Error()})
			return p.out
		}
	}
	kept := s.checkKeptTargets(ctx, c)
	for _, m := range c.next.Members {
		if m.Role == api.RoleTarget && p.owners == nil { // all sources come before it
			p.addSums()
		}
		check := kept[m.Name]
		if check == nil {
			check = &memberCheck{problems: s.cluster.Check(ctx, m.Config)}
		}
		problems := check.problems
		for _, problem := range problems {
			p.out.Problems = append(p.out.Problems, p.wordingOf(m).describeRefusal(problem))
		}
		p.addRemarks(m, len(problems) > 0)
		var err error
		switch {
		case len(problems) > 0 && m.Role == api.RoleSource && c.next.Returns:
			p.surveyRefused(ctx, m)
		case len(problems) > 0 && m.Role == api.RoleSource:
			s.listChoosableTables(ctx, p, m, problems)
		case len(problems) > 0:
		case len(check.outage) > 0:
			p.placeDown(m, p.wordingOf(m).describeRefusal(check.outage[0]).Message)
		case m.Role == api.RoleSource:
			err = m.call(func(plugin *connectors.Plugin, resolved settings) error { return p.survey(ctx, m, plugin, resolved) })
		case m.Role == api.RoleTarget:
			if err = (installationPlanner{p, m}).decide(ctx); err != nil {
				break
			}
			err = m.call(func(plugin *connectors.Plugin, resolved settings) error { return p.place(ctx, m, plugin, resolved) })
		}
		if err != nil {
			code, _ := connectors.CodeOf(err)
			p.add(api.SeverityError, m.Part, connectors.Finding{
				Code: cmp.Or(code, connectors.CodeCheckFailed), Message: err.Error(),
			})
		}
		if len(problems)+len(check.outage) == 0 && err == nil {
			p.tryComparisonLogin(ctx, m)
		}
		if m.Role == api.RoleTarget && len(p.targets) > 1 && (len(problems) > 0 || err != nil) {
			p.placeUnchecked(p.target(m.Part))
		}
	}
	if Refusal(p.out) == nil {
		p.checkPatterns()
		p.checkRecordTables()
		s.findUndeclared(ctx, p)
		p.checkSteps(ctx)
		p.checkProtection()
		p.checkRemovedMasks()
		p.checkSavedRows(s.savedBookOf(c.spec.Name).list())
		p.checkContextReaders()
		p.checkContextRelease(s.cluster)
		p.checkKeysRelease(s.cluster.KnowsContext)
		p.checkStepsBehindKafka()
		s.noteCreatedTables(p)
		for _, f := range s.functionsOf(p.next) {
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
	p.addOwned()
	p.rewriteProblems()
	return p.out
}

func (p *planner) add(severity, part string, findings ...connectors.Finding) {
	for _, f := range findings {
		if f.Action == connectors.ActionExclude { // no command can change a pipeline that is only planned
			f.Fix, f.Action = strings.TrimPrefix(f.Fix+", or add the table to exclude", ", or "), ""
		}
		p.out.Problems = append(p.out.Problems, api.PipelineProblem{
			Severity: severity, Code: string(f.Code), Action: string(f.Action), Part: part, Table: f.Table,
			Message: tabular.NamePipeline(f.Message, p.spec.Name), Routine: f.Routine,
			Fix: health.Advisor{Pipeline: p.spec.Name}.Fix(f),
		})
	}
}

// addFrom adds the findings of a connector, which has seen resolved secrets.
func (p *planner) addFrom(m Member, severity string, findings []connectors.Finding) {
	for _, f := range findings {
		redactor := config.NewRedactor(m.Config)
		f.Message, f.Fix = redactor.Text(f.Message), redactor.Text(f.Fix)
		p.add(severity, m.Part, f)
	}
}

// survey adds the tables of a source.
func (p *planner) survey(ctx context.Context, m Member, plugin *connectors.Plugin, resolved settings) error {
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
	p.checkContextSource(m, survey)
	for _, f := range survey.Findings {
		p.addFrom(m, p.surveySeverity(m, f), []connectors.Finding{f})
	}
	p.addFrom(m, api.SeverityNote, survey.Notes)
	for _, loss := range formatLosses(m.Config) {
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
	p.noteShapes(m, survey.Tables)
	return nil
}

func (d *definition) target(name string) target {
	return d.targets[slices.Index(d.targetNames(), name)]
}

// place adds the copies of all tables in a target.
func (p *planner) place(ctx context.Context, m Member, plugin *connectors.Plugin, resolved settings) (err error) {
	t := p.target(m.Part)
	indexes := p.tablesFor(t)
	plans, surveyed := make([]connectors.TargetPlan, len(indexes)), make([]connectors.SurveyedTable, len(indexes))
	for n, i := range indexes {
		surveyed[n] = p.surveyed[i]
	}
	if plugin.Kind != connectors.KindSink {
		return fmt.Errorf("the class %s is not a sink", plugin.Class)
	}
	if sink, ok := plugin.NewSink().(connectors.TargetPlanner); ok && !t.endpoint.Target.Events {
		if plans, err = sink.PlanTargets(ctx, m.WithOwner(resolved), surveyed); err != nil {
			return fmt.Errorf("cannot plan the copies: %w", err)
		}
	}
	names := p.namingOf(t)
	var existing, foreign []string
	severity, wasCopied := severityOf(plans), selection(p.old.Spec)
	for n, plan := range plans {
		table := &p.out.Tables[indexes[n]]
		planned := api.PlannedCopy{
			Target: m.Part, Name: cmp.Or(plan.Name, names.name(table.Source, table.Table)), Exists: plan.Exists,
			Load: p.loadsCopy(t, p.next.inputOf(table.Table)), Query: config.NewRedactor(m.Config).Text(plan.Query),
		}
		if step := p.topicChooser(t, table.Table); step != "" {
			planned.Name = "(topics chosen by " + step + ")"
		}
		if !wasCopied(p.next.inputOf(table.Table)) && !p.loadsOnly(*table) && t.loads() {
			planned.Load = true // the source loads an added table without a request
		}
		if slices.Contains(p.repaired, t.Name) && !planned.Load {
			planned.Repair = plan.Exists && hasOwnKey(p.surveyed[indexes[n]].Table)
			planned.Load = !planned.Repair
		}
		for _, column := range plan.Columns {
			column.SourceType = p.next.End(table.Source).shownType(column.SourceType)
			planned.Columns = append(planned.Columns, api.PlannedColumn(column))
		}
		table.Copies = append(table.Copies, planned)
		findings := p.noteOwned(m, planned, plan.Findings)
		for _, f := range findings {
			p.addFrom(m, installationPlanner{p, m}.severityOf(table, f, severity), []connectors.Finding{f})
		}
		if len(findings) < len(plan.Findings) { // no load will replace its rows
			continue
		}
		isLoaded := !slices.Contains(p.repaired, t.Name) && p.old.member(m.Name).Name == ""
		if m.hasInstalledSchema() && p.continuesDatabase(p.old, m) {
			plan.Foreign = false // the sink refuses the rows of an added table
		}
		replacesRows := plan.Exists && (plan.Foreign || !m.hasInstalledSchema())
		if plan.Foreign && !t.overwrites() {
			foreign = append(foreign, planned.Name)
		} else if replacesRows && isLoaded && !p.loadsOnly(*table) {
			existing = append(existing, planned.Name)
		}
	}
	if len(foreign) > 0 {
		fix := "Choose another database or schema. To replace the rows, use --replace or on_existing: replace. " +
			"If they come from a backup of the source, use --adopt or on_existing: adopt."
		if m.hasInstalledSchema() {
			fix = "If the application's installer has written them, use --replace or on_existing: replace, and the " +
				"source's rows take their place. Otherwise choose another database."
		}
		p.add(api.SeverityError, m.Part, connectors.Finding{
			Code:    connectors.CodeTargetHasRows,
			Message: "These tables have rows that Millrace has not written: " + enumerate(foreign) + ".",
			Fix:     fix,
		})
	}
	if len(existing) > 0 {
		p.add(api.SeverityWarning, m.Part, connectors.Finding{
			Code:    connectors.CodeTargetHasRows,
			Message: "These tables exist, and the load replaces their rows: " + enumerate(existing) + ".",
			Fix: "To keep them as they are, choose another database or schema, or add routes. Rows of another shape " +
				"move to a table NAME__old_HASH.",
		})
	}
	return nil
}

// placeUnchecked lists a target whose check has failed, which would seem to get no table.
func (p *planner) placeUnchecked(t target) {
	names := p.namingOf(t)
	for _, i := range p.tablesFor(t) {
		table := &p.out.Tables[i]
		table.Copies = append(table.Copies, api.PlannedCopy{Target: t.Name, Name: names.name(table.Source, table.Table)})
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

// enumerate lists the first few distinct names.
func enumerate(names []string) string {
	const most = 5
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// checkPatterns reports patterns that match no table. For a step that is an error, because a misspelled name would let
// the table pass unmasked.
func (p *planner) checkPatterns() {
	fields := fieldsOfParts(p.spec)
	var tableNames []string
	for _, t := range p.out.Tables {
		tableNames = append(tableNames, t.Table, t.Table[strings.IndexByte(t.Table, '.')+1:])
	}
	warning := func(string) string { return api.SeverityWarning }
	check := func(severity func(pattern string) string, part, field string, patterns ...string) {
		for i, pattern := range patterns {
			matches := matcher(pattern)
			if !slices.ContainsFunc(p.out.Tables, func(t api.PlannedTable) bool { return matches(t.Table) }) {
				fix := "Check its spelling and case. Patterns are table or schema.table, and * is the only wildcard."
				namesContext := func(s source) bool { return s.contextTable() != "" && matches(s.contextTable()) }
				if part == "steps" && slices.ContainsFunc(p.sources, namesContext) {
					fix = "The context passes no step. Remove the pattern, and list the columns in the source's context.exclude."
				}
				p.add(severity(pattern), part, connectors.Finding{
					Code: connectors.CodeNoMatch, Fix: fix,
					Message: fmt.Sprintf("No copied table matches %q.", pattern) + suggestName(pattern, tableNames),
				})
				p.out.Problems[len(p.out.Problems)-1].Field = item(field, i)
			}
		}
	}
	check(warning, "tables", "tables", p.spec.Tables...)
	for _, table := range p.spec.Paused {
		if !slices.ContainsFunc(p.out.Tables, func(t api.PlannedTable) bool { return t.Table == table }) {
			p.add(api.SeverityWarning, "paused", connectors.Finding{
				Code: connectors.CodeNoMatch, Message: fmt.Sprintf("No copied table has the name %q.", table),
				Fix: "Check its spelling and case. Write each table as schema.table, without wildcards.",
			})
		}
	}
	for i, r := range p.spec.Routes {
		check(warning, "routes", item("routes", i)+".from", r.From)
	}
	for _, step := range everyStep(p.spec) {
		severity := func(pattern string) string { return p.patternSeverity(step, pattern) }
		check(severity, "steps", fields[step.Label]+".tables", step.Tables...)
	}
	for _, t := range p.targets {
		check(warning, t.Name, fields[t.Name]+".tables", t.Tables...)
		p.checkTypeMatches(t)
		p.checkLayoutMatches(t)
	}
}

// stepSeverity returns the severity of a step that does not fit the tables.
func (p *planner) stepSeverity() string {
	if len(p.out.Tables) == 0 || p.next.ID == p.old.ID && !p.changesSteps() { // the table may not exist yet, or no longer
		return api.SeverityWarning
	}
	return api.SeverityError
}

// checkHostAliases finds a target that is the source's database under another address.
func (p *planner) checkHostAliases(ctx context.Context) {
	for _, s := range p.sources {
		for _, t := range p.targets {
			if !p.down[t.Name] && overlaps(s, t) && !s.sharesServer(t.address) &&
				siteOf(s.address, p.next.Members, s.Name).isAliasOf(ctx, siteOf(t.address, p.next.Members, t.Name)) {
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
func (t target) locate(name string) string {
	if locate := t.endpoint.Target.Locate; locate != nil {
		name = locate(&t.Address, t.Config, name)
	}
	return fmt.Sprintf("%q", append(t.servers(), t.endpoint.Class, t.Path, name))
}

// foreignCopies describes the tables that other pipelines write, by their locations.
func (s *Service) foreignCopies(ctx context.Context, p *planner) map[string]string {
	owners := map[string]string{}
	for _, other := range s.All() {
		d, err := define(other.Spec)
		if err != nil || other.Spec.Name == p.spec.Name {
			continue
		}
		tables := append(s.observe(other).tables(), p.sharedWith(d)...)
		for _, t := range d.targets {
			t, names := p.unalias(ctx, t, other.Members), d.namingOf(t)
			for _, table := range tables {
				if !t.endpoint.Target.Events && other.delivers(t.Name, table.Table) {
					owners[t.locate(names.name(table.Source, table.Table))] = table.Table + " of pipeline " + other.Spec.Name
				}
			}
		}
	}
	return owners
}

// sharedWith returns the planned tables that another pipeline copies too. That one reports none while it is down.
func (p *planner) sharedWith(other *definition) (shared []api.PipelineTable) {
	selected, names := selection(other.spec), p.sourceNames()
	for _, table := range p.out.Tables {
		own := p.sources[slices.Index(names, table.Source)]
		for _, s := range other.sources {
			if s.sharesServer(own.address) && s.Path == own.Path && selected(table.Table) {
				shared = append(shared, api.PipelineTable{Source: s.Name, Table: table.Table})
			}
		}
	}
	return shared
}

// checkCollisions refuses two writers of one target table, unless they are shards. Each would delete the other's rows.
func (p *planner) checkCollisions(ctx context.Context, foreign map[string]string) {
	owners := map[string]string{}
	for _, t := range p.targets {
		if t.endpoint.Target.Events {
			continue
		}
		t, names, shards := p.unalias(ctx, t, p.next.Members), p.namingOf(t), map[string]bool{}
		for _, i := range p.tablesFor(t) {
			table := p.out.Tables[i]
			name := names.name(table.Source, table.Table)
			location, writer := t.locate(name), fmt.Sprintf("%s (%s to %s)", table.Table, table.Source, t.Name)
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
			owners[location], shards[location] = writer, p.spec.ShardColumn != ""
		}
	}
}
