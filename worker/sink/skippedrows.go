package sink

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify/contract"
)

// At the end of a reload, a copy removes the rows that it has not got. But a row that a user has
// skipped at a failed step is still in the source. So a reload with such a row removes nothing. The
// comparison that follows each skip finds the rows that are really gone.

// noteOmittedRow reports whether a message says that a step has skipped a row of a reload. It notes
// that in the row's table.
func (c *catalog) noteOmittedRow(m *kafka.Fetched) bool {
	o, isOmission := tableevent.OmissionOf(m)
	if !isOmission || o.Cause != contract.OmittedFromReload || !c.selects(o.Table) {
		return false
	}
	t := c.named(partitionOf(m), o.Table)
	t.SkippedRow = max(t.SkippedRow, m.Offset+1)
	c.touch(t)
	return true
}

// noteSkippedRow is noteOmittedRow for a message that a step of the sink itself skips.
func (c *catalog) noteSkippedRow(ctx context.Context, t *table, m *kafka.Fetched) error {
	if tableevent.OriginOf(m.Headers) != tableevent.OriginReload {
		return nil
	}
	t.SkippedRow = max(t.SkippedRow, m.Offset+1)
	c.touch(t)
	return c.save(ctx)
}

// abandonIfIncomplete turns the end of a reload with a skipped row into a mere description.
func (t *table) abandonIfIncomplete(e *connectors.TableEvent, offset int64) {
	lacksRow := t.SkippedRow > t.Reloaded && t.SkippedRow <= offset
	if e.Kind == connectors.TableReloadEnded && lacksRow {
		e.Kind, e.Reload, e.Cause = connectors.TableDescribed, "", ""
	}
}
