package pipelinecheck

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/verify/contract"
)

const (
	// schemaPause is the least time between two looks at the catalogs. It grows to schemaShare times
	// their duration, up to schemaPauseMax.
	schemaPause    = 2 * time.Second
	schemaPauseMax = 10 * time.Second
	schemaShare    = 20
	// schemaSurveyAge is how long one list of tables, and its connections, are used.
	schemaSurveyAge = 5 * time.Minute
)

// followSchemas applies the schema changes that the sources' logs lack to the targets for
// applications, until its list of tables is old. It does not claim the targets, because a cut-over
// may be waiting for a table that needs such a change.
func (w upkeep) followSchemas(ctx context.Context) {
	if w.pipeline.CutOver || !slices.ContainsFunc(w.pipeline.Spec.Targets, isForApplication) {
		return
	}
	s := w.cluster.open(ctx, w.pipeline)
	defer s.close()
	age := schemaSurveyAge
	groups, err := s.mirrorGroups(ctx)
	if err != nil { // the status has the cause
		age = schemaPauseMax
	}
	reported := ""
	for until := time.Now().Add(age); time.Now().Before(until) && !w.cutOver(w.pipeline.Spec.Name); {
		began := time.Now()
		if err := w.followGroups(ctx, groups); err != nil && ctx.Err() == nil && err.Error() != reported {
			reported = err.Error()
			w.cluster.Log.Warn("cannot apply a schema change to a target; trying again",
				"pipeline", w.pipeline.Spec.Name, "err", s.explain(err))
		}
		if backoff.Sleep(ctx, min(schemaPauseMax, max(schemaPause, schemaShare*time.Since(began)))) != nil {
			return
		}
	}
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
