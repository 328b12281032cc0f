package sqlsink

import (
	"context"
	"time"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// Slices (parallel.go) don't see each other's rows. So they are only for tables in which a change affects only its own
// row.

// needsOrder returns why the batch must be written by one transaction; empty: it need not.
func (t *topicSink) needsOrder(ctx context.Context) (string, error) {
	for _, name := range t.changes.order {
		p := t.changes.pending[name]
		if p.emptied {
			return "table " + name + " was truncated", nil
		}
		if time.Since(p.t.TiesSeen) > lookAge {
			ties, err := t.db.Ties(ctx, name)
			if err != nil && t.db.Judge(err) == sqldb.Passing {
				return "", t.failure("read constraints of "+name, err)
			}
			if err != nil {
				ties = "cannot read its constraints: " + err.Error()
			}
			p.t.Ties, p.t.TiesSeen = ties, time.Now()
		}
		if p.t.Ties != "" {
			return "table " + name + ": " + p.t.Ties, nil
		}
	}
	return "", t.writer.look(ctx) // LOAD DATA needs the foreign keys: read them once, not in each slice
}
