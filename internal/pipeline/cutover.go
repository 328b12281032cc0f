package pipeline

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/dbaccess"
	"github.com/millrace/millrace/internal/verify/contract"
)

// Kafka returns how to reach the cluster's brokers.
func (s *Service) Kafka() kafka.Config { return s.cluster.Kafka() }

// StopConnector stops a member of a pipeline, and returns when its tasks have ended.
func (s *Service) StopConnector(ctx context.Context, name string) error {
	if err := s.cluster.Stop(ctx, name); err != nil {
		return err
	}
	return s.cluster.AwaitStop(ctx, name)
}

// TableName names a table. In MySQL, the schema is the database.
type TableName struct{ Schema, Name string }

func (t TableName) String() string { return t.Schema + "." + t.Name }

// Copies describes the tables of a SQL target.
type Copies struct {
	// Target is the name in the spec.
	Target string
	// Originals has the source's table of each copy. Existing has all tables of the target.
	Originals map[TableName]TableName
	Existing  []TableName
	// SameEngine means that the pipeline back can follow migrations.
	SameEngine bool
}

// reverseSuffix ends the name of a pipeline back. Its own pipeline back has the first name.
const reverseSuffix = "-back"

// keepsSchema has the keys with which a sink runs no DDL on the tables that it writes to.
// contract.BaselineKey overrides them.
var keepsSchema = settings{"schema.evolution": "none", "rename.enabled": "false", "retype.enabled": "false"}

// nameCaseKey changes only the case of names. A pipeline back needs no counterpart: it has routes
// to the original tables, and its sink finds their columns in any case.
const nameCaseKey = "name.case"

// reverseObstacles are the warnings of a plan with which a pipeline back would miss or change rows.
var reverseObstacles = []connectors.Code{
	connectors.CodeMissingPrivilege, connectors.CodeTableNotWritable, connectors.CodeTableUnsuitable,
	connectors.CodeTargetTrigger, connectors.CodeTargetReadOnly, connectors.CodeNameConflict,
	connectors.CodeTableNotCaptured, connectors.CodeTableNotReadable, connectors.CodeLogIncomplete,
}

// Reversal is a planned pipeline from a target back to its source.
type Reversal struct {
	// Problems are those of the plan. None prevents the pipeline.
	Problems      []api.PipelineProblem
	service       *Service
	forward, name string
	// change is nil if an earlier attempt has created the pipeline.
	change *change
}

// PlanReverse plans the pipeline back from a target to the source, and changes nothing.
func (s *Service) PlanReverse(ctx context.Context, p *Pipeline, copies Copies) (*Reversal, error) {
	spec, err := p.reverseSpec(copies)
	if err != nil {
		return nil, fmt.Errorf("the pipeline cannot be reversed, because %w", err)
	}
	r := &Reversal{service: s, forward: p.Spec.Name, name: spec.Name}
	if old, err := s.Get(spec.Name); err == nil {
		if p.CutOver && old.Returns && !old.CutOver && old.Spec.Sources[0].URL == spec.Sources[0].URL {
			return r, nil
		}
		return nil, fmt.Errorf("the pipeline back needs the name %s, which is taken. If that pipeline has had its "+
			"cut-over, run %s --clean", spec.Name, shell.Command("millrace pipeline delete", spec.Name))
	}
	c, err := s.prepareReverse(ctx, spec, copies)
	if err != nil {
		return nil, fmt.Errorf("the pipeline cannot be reversed: %w", err)
	}
	l := newLayout(s.cluster.TopicPrefix(), "")
	c.request(l, contract.EqualRequest())
	c.next.ID, c.next.Members, c.next.Returns, r.change = l.id, c.expand(l), true, c
	c.repaired = c.targetNames() // the plan then announces no load
	plan := s.plan(ctx, c)
	r.Problems = plan.Problems
	return r, checkReversePlan(plan, copies)
}

// surveyRefused adds the tables of a source that has failed its check. The plan of a pipeline back
// then names the missing grants of both ends at once.
func (p *planner) surveyRefused(ctx context.Context, m Member) {
	known := len(p.out.Problems)
	// The check has reported the errors and findings of the server.
	_ = m.call(func(plugin *connectors.Plugin, resolved settings) error { return p.survey(ctx, m, plugin, resolved) })
	ofTables := slices.DeleteFunc(p.out.Problems[known:], func(x api.PipelineProblem) bool { return x.Table == "" })
	p.out.Problems = p.out.Problems[:known+len(ofTables)]
}

// checkReversePlan returns an error unless each copy can be written back to an existing table.
func checkReversePlan(plan *api.PipelinePlan, copies Copies) error {
	for i, p := range plan.Problems {
		if connectors.Code(p.Code) == connectors.CodeTableOwned { // a pipeline back has no file for take_over
			plan.Problems[i].Fix = "Delete that pipeline, or cut over without --reverse."
		}
		if p.Severity == api.SeverityWarning && slices.Contains(reverseObstacles, connectors.Code(p.Code)) {
			plan.Problems[i].Severity = api.SeverityError
		}
	}
	if err := Refusal(plan); err != nil {
		return err
	}
	returns := map[string]bool{}
	for _, t := range plan.Tables {
		returns[t.Table] = len(t.Copies) == 1 && t.Copies[0].Exists
	}
	for name, original := range copies.Originals {
		if !returns[name.String()] {
			return fmt.Errorf("the pipeline cannot be reversed, because no route leads from %s back to %s", name, original)
		}
	}
	return nil
}

// Start stops the cut-over pipeline, and then creates the pipeline back. So no write can loop.
func (r *Reversal) Start(ctx context.Context) (*Pipeline, error) {
	s := r.service
	if err := s.modify(ctx, r.forward, func(p *Pipeline) error { return s.stop(ctx, p) }); err != nil {
		return nil, err
	}
	if r.change != nil {
		if err := s.store(ctx, r.change); err != nil {
			return nil, err
		}
	}
	return s.Get(r.name)
}

// reverseSpec returns the spec of the pipeline back. Its errors follow the word "because".
func (p *Pipeline) reverseSpec(copies Copies) (back api.PipelineSpec, err error) {
	d, err := define(p.Spec)
	if err != nil {
		return back, err
	}
	source, at := d.sources[0], slices.Index(d.targetNames(), copies.Target)
	if steps := p.Route(source.Name, copies.Target); len(steps) > 0 {
		return back, fmt.Errorf("%s changes the rows", steps[0].Label)
	}
	if len(d.sources) > 1 || p.Spec.ShardColumn != "" {
		return back, fmt.Errorf("it merges several sources or shards into %s", copies.Target)
	}
	from, fromKeys, errFrom := p.otherEnd(copies.Target, p.Spec.Targets[at].URL, p.Spec.Targets[at].Config)
	to, toKeys, errTo := p.otherEnd(source.Name, source.URL, p.Spec.Sources[0].Config)
	name, returned := strings.CutSuffix(p.Spec.Name, reverseSuffix)
	if !returned || !p.Returns {
		name = p.Spec.Name + reverseSuffix
	}
	// A repair would overwrite the originals of values that the first pipeline has replaced.
	verify := *cmp.Or(p.Spec.Verify, &api.VerifySettings{})
	verify.Repair = new(false)
	back = api.PipelineSpec{
		Name: name, Verify: &verify, Retention: p.Spec.Retention,
		Sources: []api.PipelineSource{{URL: from, Config: fromKeys}},
		Targets: []api.PipelineTarget{{URL: to, Config: merge(toKeys, keepsSchema), OnExisting: onExistingAdopt}},
	}
	addReverseRoutes(&back, copies, source.endpoint.Source.HomeSchema != "")
	if !copies.SameEngine && p.End(copies.Target).hasInstalledSchema() { // both schemas are the application's
		maps.Copy(back.Targets[0].Config, p.End(copies.Target).installedKeysBack())
	}
	if copies.SameEngine {
		back.Targets[0].Config[contract.BaselineKey] = rand.Text()
		if source.endpoint.Source.HomeSchema != "" && copies.coverAllSchemas() { // a migration may add a schema
			back.Tables = nil
		}
	}
	return back, cmp.Or(errFrom, errTo)
}

// coverAllSchemas reports whether each schema of the target has copies from the schema of its name.
func (c Copies) coverAllSchemas() bool {
	covered := map[string]bool{"information_schema": true}
	for name, original := range c.Originals {
		if name.Schema != original.Schema {
			return false
		}
		covered[name.Schema] = true
	}
	return !slices.ContainsFunc(c.Existing, func(t TableName) bool {
		return !covered[t.Schema] && !strings.HasPrefix(t.Schema, "pg_") && !isOwnTable(t)
	})
}

// addReverseRoutes selects the schemas of the copies, so that the status will name a new table. It
// leaves out their other tables. qualified means that the originals' database has schemas.
func addReverseRoutes(back *api.PipelineSpec, copies Copies, qualified bool) {
	route := func(from string, to TableName) api.PipelineRoute {
		if !qualified {
			return api.PipelineRoute{From: from, To: to.Name}
		}
		return api.PipelineRoute{From: from, To: to.String()}
	}
	names := slices.SortedFunc(maps.Keys(copies.Originals), func(a, b TableName) int {
		return cmp.Compare(a.String(), b.String())
	})
	homes := map[string]string{}
	for _, name := range names {
		if original := copies.Originals[name]; original.Name == name.Name {
			homes[name.Schema] = cmp.Or(homes[name.Schema], original.Schema)
		}
	}
	for _, name := range names {
		original := copies.Originals[name]
		homes[name.Schema] = cmp.Or(homes[name.Schema], original.Schema)
		if original != (TableName{homes[name.Schema], name.Name}) {
			back.Routes = append(back.Routes, route(literal(name.String()), original))
		}
	}
	for _, schema := range slices.Sorted(maps.Keys(homes)) {
		all := literal(schema) + ".*"
		back.Tables = append(back.Tables, all)
		back.Routes = append(back.Routes, route(all, TableName{homes[schema], "${table}"}))
	}
	for _, name := range copies.Existing {
		if _, copied := copies.Originals[name]; !copied && homes[name.Schema] != "" && !isOwnTable(name) {
			back.Exclude = append(back.Exclude, literal(name.String()))
		}
	}
	slices.Sort(back.Exclude)
}

// otherEnd returns the URL and config with which a target becomes a source, or a source a target.
// It keeps the way to the server, and drops the keys that only tune the connector.
func (p *Pipeline) otherEnd(part, url string, given settings) (string, settings, error) {
	m := membersOf(p.Members, part)[0]
	a, err := parseAddress(url, new(m.endpoint()).Kind())
	if err != nil {
		return "", nil, err
	}
	keys, kept := settings{}, settings{}
	isKey := func(name string) bool { return strings.Contains(name, ".") }
	for name, value := range a.Params {
		if isKey(name) {
			keys[name] = value
		}
	}
	maps.Copy(keys, given)
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		without := maps.Clone(m.Config)
		delete(without, key)
		switch _, shared := dbaccess.Spec().Lookup(key); {
		case shared:
			kept[key] = keys[key]
		case p.Returns && keepsSchema[key] != "", key == contract.BaselineKey, key == nameCaseKey:
		case securityParam.MatchString(key) || slices.Contains(a.endpoint.URLKeys, key):
			return "", nil, fmt.Errorf("only %s knows the key %s; write the setting into its URL, and apply that", part, key)
		case m.keys().ChangesRows(m.Config, without):
			return "", nil, fmt.Errorf("the key %s of %s changes the rows", key, part)
		}
	}
	if at := strings.LastIndexByte(mask(url), '?'); len(a.Params) > 0 {
		params := slices.DeleteFunc(strings.Split(url[at+1:], "&"), func(pair string) bool {
			name, _, _ := strings.Cut(pair, "=")
			return isKey(name) || slices.Contains(schemaParams, name)
		})
		url = strings.TrimSuffix(url[:at]+"?"+strings.Join(params, "&"), "?")
	}
	return url, kept, nil
}

// MarkCutover stores that an application may write to the copies of a pipeline that the caller has verified.
// It also stores the argument's CutoverRequest.
func (s *Service) MarkCutover(ctx context.Context, verified *Pipeline) error {
	return s.modify(ctx, verified.Spec.Name, func(p *Pipeline) error {
		// The leader may have changed the number of a target's tasks meanwhile.
		maySpread := slices.ContainsFunc(p.Members, Member.hasSeveralSources)
		isSame := maySpread && p.Fingerprint(nil).Equal(verified.Fingerprint(nil))
		if p.Index != verified.Index && !isSame {
			return fault.New(fault.Conflict, "Pipeline %s has changed during the cut-over; run it again", p.Spec.Name)
		}
		marked := *p
		marked.CutOver, marked.CutoverRequest = true, verified.CutoverRequest
		return s.cluster.Store(ctx, &marked, "cut-over")
	})
}
