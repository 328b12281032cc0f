package sqlsink

import (
	"context"
	"time"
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
		if time.Since(p.t.tiesSeen) > lookAge {
			ties, err := t.db.ties(ctx, name)
			if err != nil && t.db.judge(err) == passing {
				return "", t.failure("read constraints of "+name, err)
			}
			if err != nil {
				ties = "cannot read its constraints: " + err.Error()
			}
			p.t.ties, p.t.tiesSeen = ties, time.Now()
		}
		if p.t.ties != "" {
			return "table " + name + ": " + p.t.ties, nil
		}
	}
	return "", t.writer.look(ctx) // LOAD DATA needs the foreign keys: read them once, not in each slice
}
