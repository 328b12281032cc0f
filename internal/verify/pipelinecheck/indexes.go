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

// claimAttempts bounds the wait for another job that creates indexes.
const claimAttempts = 10

// createIndexes gives copies the plain indexes of their tables, once for each change of these.
func (s *Service) createIndexes(ctx context.Context, open *session, pairs []*pair) {
	// The lanes of a sweep begin together, and the next comparison of a large table can be days away.
	release := s.claimTargets(open.pipeline.Spec.Name)
	for n := 0; release == nil && n < claimAttempts && backoff.Sleep(ctx, pollEvery) == nil; n++ {
		release = s.claimTargets(open.pipeline.Spec.Name)
	}
	if release == nil {
		return
	}
	defer release()
	if s.cutOver(open.pipeline.Spec.Name) || open.pipeline.Returns {
		return
	}
	for _, p := range pairs {
		e := s.entry(p.id)
		if p.err != nil || p.From.DB == nil || p.Table.Definition == nil {
			continue
		}
		mover, ok := p.To.Task.(contract.SchemaMover)
		if !ok {
			continue
		}
		indexes := p.Table.Definition.Indexes
		checksum := crc32.ChecksumIEEE(fmt.Append(nil, p.Table.Definition.ID, indexes))
		plain := slices.ContainsFunc(indexes, func(x connectors.Index) bool { return !x.Primary && !x.Unique })
		if !plain && !e.Indexed || e.Indexes == checksum || backoff.Sleep(ctx, tablePause) != nil {
			continue
		}
		objects, err := mover.CreateIndexes(ctx, copiesOf([]*pair{p}))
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
	w.createIndexes(ctx, open, where(open.survey(ctx), func(p *pair) bool { return suspended[p.id].State != "" }))
	open.close()
	_ = backoff.Sleep(ctx, min(w.pipeline.CompareEvery(), time.Minute)) // the chore checks ctx
}
