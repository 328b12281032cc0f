package sqlsink

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// Of each key only the last change of a flush is written, deletes first. What is here finds out where the source's own order counts.

// deed is what a record does to the target; the zero value: nothing.
type deed struct {
	changes bool
	from    *sqldb.Table // that it deletes from
}

// run is where in the batch records begin that do the same.
type run struct {
	deed
	at int
}

// mixes reports whether what is pending is written in another order than it was done at the source.
func (t *topicSink) mixes() bool {
	for _, p := range t.changes.pending {
		if p.replaced || p.deletes && p.writes || len(t.changes.order) > 1 {
			return true
		}
	}
	return false
}

// lookAge is for how long the sink relies on what it knows of a table's indexes and foreign keys: many are made when the first load is done.
const lookAge = time.Minute

// cuts are the positions in the batch where the source's order counts: where deletes that the server carries on to other rows follow other changes, or the other way round. Otherwise a row
// that had left its parent would go with it, and come back without its own children. What is only inserted was not there to go.
func (t *topicSink) cuts(ctx context.Context) (cuts []int, err error) {
	if t.mode == sqldb.DoInsert || len(t.runs) < 2 ||
		!slices.ContainsFunc(t.runs, func(r run) bool { return r.from != nil }) {
		return nil, nil
	}
	if err := t.writer.look(ctx); err != nil {
		return nil, err
	}
	before := false
	for i, r := range t.runs {
		carries := r.from != nil && t.writer.parents[strings.ToLower(r.from.Name)]
		if i > 0 && carries != before {
			cuts = append(cuts, r.at)
		}
		before = carries
	}
	return cuts, nil
}

// clashes reports whether rows were refused because of others, by a unique index or a foreign key. Then the order may be to blame: where two rows change places in a unique index, say, only what the source
// did in between makes way.
func (t *topicSink) clashes(err error) bool {
	return slices.ContainsFunc(connectors.Blamed(err), func(b *connectors.RecordError) bool { return t.db.Clash(b.Err) })
}
