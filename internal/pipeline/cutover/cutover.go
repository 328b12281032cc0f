package cutover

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
	"github.com/millrace/millrace/internal/network/dbaccess"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/contract"
)

// StopConnector stops a member of a pipeline, and returns when its tasks have ended.
func (s *Switcher) StopConnector(ctx context.Context, name string) error {
	if err := s.cluster.Stop(ctx, name); err != nil {
		return err
	}
	return s.cluster.AwaitStop(ctx, name)
}

// reverseSuffix ends the name of a pipeline back. Its own pipeline back has the first name.
const reverseSuffix = "-back"

// keepsSchema has the keys with which a sink runs no DDL on the tables that it writes to.
// contract.BaselineKey overrides them.
var keepsSchema = definition.Settings{"schema.evolution": "none", "rename.enabled": "false", "retype.enabled": "false"}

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
	service       *Switcher
	forward, name string
	// change is nil if an earlier attempt has created the pipeline.
	change *revision.Change
}

// PlanReverse plans the pipeline back from a target to the source, and changes nothing.
func (s *Switcher) PlanReverse(ctx context.Context, p *stored.Pipeline, copies planning.Copies) (*Reversal, error) {
	spec, err := reverseSpec(p, copies)
	if err != nil {
		return nil, fmt.Errorf("the pipeline cannot be reversed, because %w", err)
	}
	r := &Reversal{service: s, forward: p.Spec.Name, name: spec.Name}
	if old, err := s.live.Get(spec.Name); err == nil {
		if p.CutOver && old.Returns && !old.CutOver && old.Spec.Sources[0].URL == spec.Sources[0].URL {
			return r, nil
		}
		return nil, fmt.Errorf("the pipeline back needs the name %s, which is taken. If that pipeline has had its "+
			"cut-over, run %s --clean", spec.Name, shell.Command("millrace pipeline delete", spec.Name))
	}
	c, err := s.planner.PrepareReverse(ctx, spec, copies)
	if err != nil {
		return nil, fmt.Errorf("the pipeline cannot be reversed: %w", err)
	}
	l := expansion.NewLayout(s.cluster.TopicPrefix(), "")
	c.Request(l, connectors.ReloadRequest{Repair: true, Equal: true})
	c.Next.ID, c.Next.Members, c.Next.Returns, r.change = l.ID, c.Expand(l), true, c
	c.Repaired = c.TargetNames() // the plan then announces no load
	plan := s.planner.PlanChange(ctx, c)
	r.Problems = plan.Problems
	return r, checkReversePlan(plan, copies)
}

// checkReversePlan returns an error unless each copy can be written back to an existing table.
func checkReversePlan(plan *api.PipelinePlan, copies planning.Copies) error {
	for i, p := range plan.Problems {
		if connectors.Code(p.Code) == connectors.CodeTableOwned { // a pipeline back has no file for take_over
			plan.Problems[i].Fix = "Delete that pipeline, or cut over without --reverse."
		}
		if p.Severity == api.SeverityWarning && slices.Contains(reverseObstacles, connectors.Code(p.Code)) {
			plan.Problems[i].Severity = api.SeverityError
		}
	}
	if err := planning.Refusal(plan); err != nil {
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
func (r *Reversal) Start(ctx context.Context) (*stored.Pipeline, error) {
	s := r.service
	if err := s.rollout.Modify(ctx, r.forward,
		func(p *stored.Pipeline) error { return s.rollout.Stop(ctx, p) }); err != nil {
		return nil, err
	}
	if r.change != nil {
		if err := s.rollout.Store(ctx, r.change); err != nil {
			return nil, err
		}
	}
	return s.live.Get(r.name)
}

// reverseSpec returns the spec of the pipeline back. Its errors follow the word "because".
func reverseSpec(p *stored.Pipeline, copies planning.Copies) (back api.PipelineSpec, err error) {
	d, err := definition.Define(p.Spec)
	if err != nil {
		return back, err
	}
	source, at := d.Sources[0], slices.Index(d.TargetNames(), copies.Target)
	if steps := p.Route(source.Name, copies.Target); len(steps) > 0 {
		return back, fmt.Errorf("%s changes the rows", steps[0].Label)
	}
	if len(d.Sources) > 1 || p.Spec.ShardColumn != "" {
		return back, fmt.Errorf("it merges several sources or shards into %s", copies.Target)
	}
	from, fromKeys, errFrom := otherEnd(p, copies.Target, p.Spec.Targets[at].URL, p.Spec.Targets[at].Config)
	to, toKeys, errTo := otherEnd(p, source.Name, source.URL, p.Spec.Sources[0].Config)
	if err := cmp.Or(errFrom, errTo); err != nil {
		return back, err
	}
	name, returned := strings.CutSuffix(p.Spec.Name, reverseSuffix)
	if !returned || !p.Returns {
		name = p.Spec.Name + reverseSuffix
	}
	// A repair would overwrite the originals of values that the first pipeline has replaced.
	verify := *cmp.Or(p.Spec.Verify, &api.VerifySettings{})
	verify.Repair = new(false)
	back = api.PipelineSpec{
		Name: name, Verify: &verify, Retention: p.Spec.Retention, MaxBacklog: p.Spec.MaxBacklog,
		Sources: []api.PipelineSource{{URL: from, Config: fromKeys}},
		Targets: []api.PipelineTarget{{
			URL: to, Config: definition.Merge(toKeys, keepsSchema), OnExisting: definition.OnExistingAdopt,
		}},
	}
	addReverseRoutes(&back, copies, source.Endpoint.Source.HomeSchema != "")
	if !copies.SameEngine && p.End(copies.Target).HasInstalledSchema() { // both schemas are the application's
		maps.Copy(back.Targets[0].Config, p.End(copies.Target).InstalledKeysBack())
	}
	if copies.SameEngine {
		back.Targets[0].Config[contract.BaselineKey] = rand.Text()
		if source.Endpoint.Source.HomeSchema != "" && coverAllSchemas(copies) { // a migration may add a schema
			back.Tables = nil
		}
	}
	return back, nil
}

// coverAllSchemas reports whether each schema of the target has copies from the schema of its name.
func coverAllSchemas(c planning.Copies) bool {
	covered := map[string]bool{"information_schema": true}
	for name, original := range c.Originals {
		if name.Schema != original.Schema {
			return false
		}
		covered[name.Schema] = true
	}
	return !slices.ContainsFunc(c.Existing, func(t definition.TableName) bool {
		return !covered[t.Schema] && !strings.HasPrefix(t.Schema, "pg_") && !definition.IsOwnTable(t)
	})
}

// addReverseRoutes selects the schemas of the copies, so that the status will name a new table. It
// leaves out their other tables. qualified means that the originals' database has schemas.
func addReverseRoutes(back *api.PipelineSpec, copies planning.Copies, qualified bool) {
	route := func(from string, to definition.TableName) api.PipelineRoute {
		if !qualified {
			return api.PipelineRoute{From: from, To: to.Name}
		}
		return api.PipelineRoute{From: from, To: to.String()}
	}
	names := slices.SortedFunc(maps.Keys(copies.Originals), func(a, b definition.TableName) int {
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
		if original != (definition.TableName{Schema: homes[name.Schema], Name: name.Name}) {
			back.Routes = append(back.Routes, route(definition.Literal(name.String()), original))
		}
	}
	for _, schema := range slices.Sorted(maps.Keys(homes)) {
		all := definition.Literal(schema) + ".*"
		back.Tables = append(back.Tables, all)
		back.Routes = append(back.Routes, route(all, definition.TableName{Schema: homes[schema], Name: "${table}"}))
	}
	for _, name := range copies.Existing {
		if _, copied := copies.Originals[name]; !copied && homes[name.Schema] != "" && !definition.IsOwnTable(name) {
			back.Exclude = append(back.Exclude, definition.Literal(name.String()))
		}
	}
	slices.Sort(back.Exclude)
}

// otherEnd returns the URL and config with which a target becomes a source, or a source a target.
// It keeps the way to the server, and drops the keys that only tune the connector.
func otherEnd(p *stored.Pipeline, part, url string, given definition.Settings) (string, definition.Settings, error) {
	m := stored.MembersOf(p.Members, part)[0]
	a, err := definition.ParseAddress(url, new(m.Endpoint()).Kind())
	if err != nil {
		return "", nil, err
	}
	keys, kept := definition.Settings{}, definition.Settings{}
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
		case definition.SecurityParam.MatchString(key) || slices.Contains(a.Endpoint.URLKeys, key):
			return "", nil, fmt.Errorf("only %s knows the key %s; write the setting into its URL, and apply that", part, key)
		case m.Keys().ChangesRows(m.Config, without):
			return "", nil, fmt.Errorf("the key %s of %s changes the rows", key, part)
		}
	}
	if at := strings.LastIndexByte(definition.Mask(url), '?'); len(a.Params) > 0 {
		params := slices.DeleteFunc(strings.Split(url[at+1:], "&"), func(pair string) bool {
			name, _, _ := strings.Cut(pair, "=")
			return isKey(name) || slices.Contains(definition.SchemaParams, name)
		})
		url = strings.TrimSuffix(url[:at]+"?"+strings.Join(params, "&"), "?")
	}
	return url, kept, nil
}

// MarkCutover stores that an application may write to the copies of a pipeline that the caller has verified.
// It also stores the argument's CutoverRequest.
func (s *Switcher) MarkCutover(ctx context.Context, verified *stored.Pipeline) error {
	return s.rollout.Modify(ctx, verified.Spec.Name, func(p *stored.Pipeline) error {
		// The leader may have changed the number of a target's tasks meanwhile.
		maySpread := slices.ContainsFunc(p.Members, stored.Member.HasSeveralSources)
		isSame := maySpread && p.Fingerprint(nil).Equal(verified.Fingerprint(nil))
		if p.Index != verified.Index && !isSame {
			return fault.New(fault.Conflict, "Pipeline %s has changed during the cut-over; run it again", p.Spec.Name)
		}
		marked := *p
		marked.CutOver, marked.CutoverRequest = true, verified.CutoverRequest
		return s.cluster.Store(ctx, &marked, "cut-over")
	})
}
