package sqlsink

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// smallBatchRecords is the size below which the round trips of a batch take longer than its rows.
const smallBatchRecords = 100

// commitSmall commits the pending tables of a small batch in one call, and reports whether it has
// done so. A stream without a backlog has only such batches, so they decide its delay.
func (s *stream) commitSmall(ctx context.Context, tables []*pending) (bool, error) {
	db, ok := s.db.(sqldb.SmallCommitter)
	isSmall := len(s.changes.batch) < smallBatchRecords && len(s.offsets.next) == 1
	if !ok || !isSmall || !s.isIndependent(tables) {
		return false, nil
	}
	var batch sqldb.SmallBatch
	for tp, next := range s.offsets.next {
		batch.Claim, batch.Next = s.offsets.claim(tp, 0), next
	}
	for _, p := range tables {
		batch.Tables = append(batch.Tables, p.forPipeline())
	}
	done, err := db.CommitSmall(ctx, batch)
	if err != nil {
		return false, s.txn.commitError(err)
	}
	if !done {
		return false, nil
	}
	s.reader.output.noteMissedDeletes(batch.Tables)
	s.finishBatch()
	return true, nil
}

// isIndependent reports whether the pending changes are all that the next commit needs, and each of
// them affects only the row with its key.
func (s *stream) isIndependent(tables []*pending) bool {
	needsOrder := func(p *pending) bool {
		return p.keyless || p.versions || len(p.t.Key) == 0 || p.t.Columns[0].Astray || p.hasHazards()
	}
	return s.mode == sqldb.DoUpsert && s.txn.tx == nil && len(s.cascades.queue) == 0 && len(s.copies.saved) == 0 &&
		s.txn.counts.uncommitted == replaced{} && len(tables) > 0 && !slices.ContainsFunc(tables, needsOrder)
}
