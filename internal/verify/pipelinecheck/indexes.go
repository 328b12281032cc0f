package pipelinecheck

import (
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/verify/contract"
)

// claimPatience bounds the wait for other DDL in the targets, if the caller tries again soon.
const claimPatience = 2 * time.Second

// outdatedIndexes returns the checksum of a table's indexes, and whether its copy needs an update.
func (s *Service) outdatedIndexes(p *pair) (checksum uint32, isOutdated bool) {
	if p.err != nil || p.From.DB == nil || p.Table.Definition == nil {
		return 0, false
	}
	if _, ok := p.To.Task.(contract.SchemaMover); !ok {
		return 0, false
	}
	e, indexes := s.entry(p.id), p.Table.Definition.Indexes
	checksum = crc32.ChecksumIEEE(fmt.Append(nil, p.Table.Definition.ID, indexes))
	plain := slices.ContainsFunc(indexes, func(x connectors.Index) bool { return !x.Primary && !x.Unique })
	return checksum, (plain || e.Indexed) && e.Indexes != checksum
}

// claimForIndexes reserves the targets if a pair has outdated indexes, and otherwise returns nil.
// Without mustWait, it gives up after claimPatience.
func (s *Service) claimForIndexes(ctx context.Context, pipeline string, pairs []*pair, mustWait bool) (release func()) {
	hasWork := slices.ContainsFunc(pairs, func(p *pair) bool {
		_, isOutdated := s.outdatedIndexes(p)
		return isOutdated
	})
	if !hasWork {
		return nil
	}
	for began := time.Now(); mustWait || time.Since(began) < claimPatience; {
		release = s.claimTargets(pipeline)
		if release != nil || backoff.Sleep(ctx, pollEvery) != nil {
			break
		}
	}
	return release
}

// createIndexes gives copies the plain indexes of their tables, once for each change of these.
// With mustWait, it waits for other DDL in the targets without a time limit.
func (s *Service) createIndexes(ctx context.Context, open *session, pairs []*pair, mustWait bool) {
	release := s.claimForIndexes(ctx, open.pipeline.Spec.Name, pairs, mustWait)
	if release == nil {
		return
	}
	defer release()
	if s.cutOver(open.pipeline.Spec.Name) || open.pipeline.Returns {
		return
	}
	for _, p := range pairs {
		checksum, isOutdated := s.outdatedIndexes(p)
		if !isOutdated || backoff.Sleep(ctx, tablePause) != nil {
			continue
		}
		objects, err := p.To.Task.(contract.SchemaMover).CreateIndexes(ctx, copiesOf([]*pair{p}))
		if at := slices.IndexFunc(objects, func(o contract.SchemaObject) bool { return o.Failed }); at >= 0 {
			err = fmt.Errorf("index %s: %s", objects[at].Name, objects[at].Reason)
		}
		if err != nil || slices.ContainsFunc(objects, func(o contract.SchemaObject) bool { return o.Reason != "" }) {
			checksum = 0 // a new column may still be on its way
		}
		s.update(open.pipeline.Spec.Name, p.id, func(e *entry) { e.Indexed, e.Indexes = true, checksum })
		if err != nil && ctx.Err() == nil {
			s.cluster.Log.Warn("cannot create a table's indexes in the target; trying again later",
				"connector", p.id.sink, "table", p.id.table, "err", open.explain(err))
		}
	}
}

// releaseSuspended updates the indexes of suspended tables, because a former index can be the cause.
func (w upkeep) releaseSuspended(ctx context.Context) {
	suspended := w.cluster.tables(w.pipeline)
	maps.DeleteFunc(suspended, func(id tableID, t api.TableProgress) bool {
		return t.State != api.TableSuspended || !w.entry(id).Indexed
	})
	if len(suspended) == 0 {
		return
	}
	open := w.cluster.open(ctx, w.pipeline)
	w.createIndexes(ctx, open, where(open.survey(ctx), func(p *pair) bool { return suspended[p.id].State != "" }), false)
	open.close()
	_ = backoff.Sleep(ctx, min(w.pipeline.CompareEvery(), time.Minute)) // the chore checks ctx
}
