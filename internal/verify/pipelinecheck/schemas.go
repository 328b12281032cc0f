package pipelinecheck

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/network/idle"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/contract"
)

const (
	// schemaPause is the least time between two looks at the catalogs. It grows to schemaShare times
	// their duration, up to schemaPauseMax.
	schemaPause    = 2 * time.Second
	schemaPauseMax = 10 * time.Second
	schemaShare    = 20
	// schemaSurveyAge is how long one list of tables, and its connections, are used after a change.
	schemaSurveyAge = 5 * time.Minute
	// idleSchemaPause separates two looks in an idle pipeline, where only a target can have changed.
	idleSchemaPause = time.Minute
)

// followSchemas applies the schema changes that the sources' logs lack to the targets for
// applications, until its list of tables is old. It does not claim the targets, because a cut-over
// may be waiting for a table that needs such a change.
func (w upkeep) followSchemas(ctx context.Context) {
	if w.pipeline.CutOver || !slices.ContainsFunc(w.pipeline.Spec.Targets, isForApplication) {
		<-ctx.Done() // until the pipeline changes
		return
	}
	surveyed := w.cluster.activity(w.pipeline)
	s := w.cluster.open(ctx, w.pipeline)
	defer s.close()
	age := schemaSurveyAge
	groups, err := s.mirrorGroups(ctx)
	if err != nil { // the status has the cause
		age = schemaPauseMax
	}
	reported, seen, schedule := "", "", idle.Schedule{Every: idleSchemaPause}
	isOutdated := err != nil
	for until := time.Now().Add(age); !w.cutOver(w.pipeline.Spec.Name); {
		began, activity := time.Now(), w.cluster.activity(w.pipeline)
		if activity == "" || activity != seen {
			seen, isOutdated = activity, isOutdated || activity == "" || activity != surveyed
			schedule.NoteActivity(began)
		}
		var err error
		if schedule.Take(began) {
			err = w.followGroups(ctx, groups)
		}
		if err != nil {
			seen, isOutdated = "", true
		}
		if err != nil && ctx.Err() == nil && err.Error() != reported {
			reported = err.Error()
			w.cluster.Log.Warn("cannot apply a schema change to a target; trying again",
				"pipeline", w.pipeline.Spec.Name, "err", s.explain(err))
		}
		if isOutdated && began.After(until) {
			return
		}
		pause := min(schemaPauseMax, max(schemaPause, schemaShare*time.Since(began)))
		if w.supervisor.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// activity returns a text that changes with the catalogs of a pipeline's sources, and with the writes
// of its sinks. It is empty while a table loads or is held, and if a source does not report.
func (c *Cluster) activity(p *stored.Pipeline) string {
	var catalogs []string
	for _, source := range p.With(api.RoleSource) {
		tasks := c.tasks(source.Name)
		if len(tasks) == 0 {
			return ""
		}
		catalogs = append(catalogs, tasks[0].Detail[idle.CatalogDetail])
	}
	var rows int64
	tables := c.tables(p)
	for _, t := range tables {
		if t.State != api.TableStreaming && t.State != api.TablePaused {
			return ""
		}
		rows += t.RowsLoaded + t.Changes
	}
	return fmt.Sprint(catalogs, len(tables), rows)
}

func (w upkeep) followGroups(ctx context.Context, groups map[[2]*end][]*pair) (failures error) {
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	for ends, pairs := range groups {
		if sink, ok := ends[1].Task.(contract.ApplicationTarget); ok {
			statements, err := sink.FollowSchema(ctx, copiesOf(pairs))
			for _, statement := range statements {
				w.cluster.Log.Info("applied a schema change", "connector", ends[1].Name, "statement", statement)
			}
			failures = errors.Join(failures, err)
		}
	}
	return failures
}

func isForApplication(t api.PipelineTarget) bool { return t.For == connectors.PurposeApplication }

// mirrorGroups returns the SQL mirrors of SQL tables by source and sink, and the error of any other
// pair.
func (s *session) mirrorGroups(ctx context.Context) (groups map[[2]*end][]*pair, err error) {
	groups = map[[2]*end][]*pair{}
	for _, p := range s.survey(ctx) {
		if p.err != nil {
			err = p.err
		} else if p.From.DB != nil && p.Table.Definition != nil && takesCutover(p.sink.Member) {
			groups[[2]*end{p.source, p.sink}] = append(groups[[2]*end{p.source, p.sink}], p)
		}
	}
	return groups, err
}
