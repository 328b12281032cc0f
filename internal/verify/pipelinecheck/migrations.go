package pipelinecheck

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/network/idle"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/contract"
)

const (
	// grantsEvery is the time between two checks of the privileges of a pipeline back.
	grantsEvery = time.Minute
	// unblockTime is how long a cut-over waits for suspended tables. It covers two retries of a sink.
	unblockTime = 40 * time.Second
)

// suspendedTables returns the sorted names of each sink's suspended tables.
func (c *Cluster) suspendedTables(p *stored.Pipeline) map[string][]string {
	names := map[string][]string{}
	for id, t := range c.tables(p) {
		if t.State == api.TableSuspended {
			names[id.sink] = append(names[id.sink], id.table)
		}
	}
	for _, list := range names {
		slices.Sort(list)
	}
	return names
}

func followsDefinitions(p *stored.Pipeline) bool {
	return !p.CutOver && (p.FollowsMigrations() || slices.ContainsFunc(p.Spec.Targets, isForApplication))
}

// unblockTables relaxes the targets whose outdated definitions suspend tables, until the pipeline
// changes. It reads the definitions only while a table is suspended.
func (w upkeep) unblockTables(ctx context.Context) {
	name := w.pipeline.Spec.Name
	if !followsDefinitions(w.pipeline) {
		<-ctx.Done()
		return
	}
	defer w.cluster.ReportSchema(name, nil)
	var seen map[string][]string
	var due time.Time
	var kept keptSurvey
	defer kept.close()
	installations := installationWatch{settled: w.pipeline.Returns}
	for pause := schemaPause; w.supervisor.Sleep(ctx, time.Second) == nil && !w.cutOver(name); {
		suspended := w.cluster.suspendedTables(w.pipeline)
		if !maps.EqualFunc(seen, suspended, slices.Equal) {
			seen, pause = suspended, schemaPause
		} else if time.Now().Before(due) {
			continue
		}
		began := time.Now()
		w.cluster.ReportSchema(name, append(w.unblock(ctx, &kept, suspended), installations.check(ctx, w)...))
		if len(suspended) == 0 {
			pause = grantsEvery
		}
		due, pause = time.Now().Add(max(pause, 2*time.Since(began))), min(2*pause, schemaPauseMax)
	}
}

// keptSurvey is a session with its mirrors, for the checks of an idle pipeline.
type keptSurvey struct {
	session *session
	groups  map[[2]*end][]*pair
	gate    idle.Gate
}

// refresh surveys again, unless the pipeline has been idle since the last survey.
func (k *keptSurvey) refresh(ctx context.Context, w upkeep) {
	activity := w.cluster.activity(w.pipeline)
	if !k.gate.Needs(time.Now(), activity) {
		return
	}
	k.close()
	k.session = w.cluster.open(ctx, w.pipeline)
	groups, err := k.session.mirrorGroups(ctx)
	k.groups = groups
	if err == nil && activity != "" {
		k.gate.Pass(time.Now(), activity)
	}
}

func (k *keptSurvey) close() {
	if k.session != nil {
		k.session.close()
	}
	*k = keptSurvey{}
}

// unblock returns the refused changes, and the privileges that a pipeline back lacks.
func (w upkeep) unblock(
	ctx context.Context, kept *keptSurvey, suspended map[string][]string,
) (problems []api.PipelineProblem) {
	if len(suspended) == 0 && !w.pipeline.FollowsMigrations() {
		return nil
	}
	kept.refresh(ctx, w)
	s, keeps := kept.session, len(suspended) == 0
	for ends, pairs := range kept.groups {
		target, severity := ends[1], api.SeverityNote
		sink, ok := target.Task.(contract.MigrationFollower)
		if !ok {
			continue
		}
		var found []connectors.Finding
		if tables := suspended[target.Name]; len(tables) > 0 {
			done, refused, err := sink.Unblock(ctx, copiesOf(pairs), tables)
			for _, statement := range done {
				w.cluster.Log.Info("applied a schema change", "connector", target.Name, "statement", statement)
			}
			if err != nil && ctx.Err() == nil {
				w.cluster.Log.Warn("cannot apply a schema change to a target; trying again",
					"connector", target.Name, "err", s.explain(err))
			}
			found, severity = refused, api.SeverityWarning
		}
		if w.pipeline.FollowsMigrations() {
			bounded, cancel := context.WithTimeout(ctx, probeTimeout)
			_, missing, err := sink.CheckMigrations(bounded, copiesOf(pairs)) // the connectors report a server that is away
			cancel()
			found, keeps = append(found, missing...), keeps && err == nil
		}
		problems = append(problems, problemsOf(found, severity, target.Part)...)
	}
	if !keeps {
		kept.close()
	}
	return problems
}

func problemsOf(found []connectors.Finding, severity, part string) (problems []api.PipelineProblem) {
	for _, f := range found {
		problems = append(problems, api.PipelineProblem{
			Severity: severity, Code: string(f.Code), Part: part, Message: f.Message, Fix: f.Fix,
		})
	}
	return problems
}

// awaitUnblocked gives unblockTables time for a migration just before the return. The comparison
// reports the tables that stay suspended.
func (r *checkRun) awaitUnblocked(ctx context.Context) error {
	if !r.pipeline.FollowsMigrations() || r.pipeline.CutOver {
		return nil
	}
	until := time.Now().Add(unblockTime)
	isBehind := func(t api.TableProgress) bool { return t.State != api.TableStreaming && t.State != api.TablePaused }
	return poll(ctx, func(context.Context) (bool, error) {
		tables := slices.Collect(maps.Values(r.cluster.tables(r.pipeline)))
		return !slices.ContainsFunc(tables, isBehind) || time.Now().After(until), nil
	})
}

// checkMigrations reports whether the pipeline back of some pairs can follow migrations, and names
// the privileges that it lacks for them.
func checkMigrations(ctx context.Context, pairs []*pair) (bool, []api.PipelineProblem, error) {
	sink, ok := pairs[0].To.Task.(contract.MigrationFollower)
	if !ok {
		return false, nil, nil
	}
	back := contract.Copies{Source: pairs[0].To.DB, Target: pairs[0].From.DB}
	for _, p := range pairs {
		t := contract.CopiedTable{
			Schema: p.Source.Schema, Name: p.Source.Table,
			Table: &record.Table{Database: p.Copy.Schema, Name: p.Copy.Table},
		}
		back.Tables = append(back.Tables, t)
	}
	follows, missing, err := sink.CheckMigrations(ctx, back)
	if err != nil {
		return false, nil, fmt.Errorf("cannot check the privileges for migrations: %w", err)
	}
	return follows, problemsOf(missing, api.SeverityWarning, "migrations"), nil
}

// recordBaseline stores the schemas of a pipeline back, before the application can change one.
func (c *Cluster) recordBaseline(ctx context.Context, p *stored.Pipeline) error {
	if !p.FollowsMigrations() {
		return nil
	}
	s := c.open(ctx, p)
	defer s.close()
	groups, err := s.mirrorGroups(ctx)
	for ends, pairs := range groups {
		if sink, ok := ends[1].Task.(contract.MigrationFollower); ok && err == nil {
			err = sink.RecordBaseline(ctx, copiesOf(pairs))
		}
	}
	return err
}
