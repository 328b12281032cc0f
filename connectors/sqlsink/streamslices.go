package sqlsink

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// streamConnections is the default of connections.max on a stream topic.
const streamConnections = 4

// statementRowsMin is the least mean number of rows of each table in a slice. Each slice needs its
// own statement for a table, and a statement costs the server as much as several rows.
const statementRowsMin = 16

// commitSlices writes the pending tables over several connections, and reports whether it has done
// so. Slices end between transactions of the source, so readers see only states that the source had.
func (s *stream) commitSlices(ctx context.Context, tables []*pending) (done bool, err error) {
	if len(s.seams) == 0 || len(s.offsets.next) != 1 || !s.isIndependent(tables) {
		return false, nil
	}
	most := streamConnections
	if s.v.IsSet(ConnectionsMax) {
		most = int(s.v.Int(ConnectionsMax))
	}
	batch := s.changes.batch
	n := s.parallel.wanted(min(most, len(batch)/(len(tables)*statementRowsMin)))
	if n < 2 {
		return false, nil
	}
	if err := s.parallel.writer.look(ctx); err != nil { // once, and not in each slice
		return false, err
	}
	list := s.parallel.slices(s.parallel.connections(ctx, n), func(at int) bool {
		next, _ := slices.BinarySearch(s.seams, batch[at-1].Offset)
		return next < len(s.seams) && s.seams[next] < batch[at].Offset
	})
	if len(list) < 2 {
		return false, nil
	}
	switch failed, err := s.parallel.run(ctx, list); {
	case err != nil: // the outcome of a commit is unknown, and a new task reads it from the database
		return false, connectors.Restart(err)
	case failed != nil:
		return false, errWriteAgain
	}
	s.finishBatch()
	return true, nil
}

// isIndependent reports whether the pending changes are all that the next commit needs, and each of
// them affects only the row with its key. A foreign key in the target can only make a slice fail.
func (s *stream) isIndependent(tables []*pending) bool {
	hasHazards := func(c *follow.State) bool { return len(detailsOf(c).Hazards) > 0 }
	needsOrder := func(p *pending) bool {
		return p.keyless || p.versions || len(p.t.Key) == 0 || p.t.Columns[0].Astray ||
			slices.ContainsFunc(p.copies, hasHazards)
	}
	return s.mode == sqldb.DoUpsert && s.txn.tx == nil && len(s.cascades.queue) == 0 && len(s.copies.saved) == 0 &&
		s.txn.counts.uncommitted == replaced{} && len(tables) > 0 && !slices.ContainsFunc(tables, needsOrder)
}
