package sink

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify/contract"
)

// At the end of a reload, a copy removes the rows that it has not got. But a row that a user or
// errors.tolerance has skipped is still in the source. So a reload with such a row removes nothing.
// The next comparison or reload finds the rows that are really gone.

// noteOmittedRow reports whether a message says that an earlier connector has skipped a row of a
// reload. It notes that in the row's table.
func (c *catalog) noteOmittedRow(m *kafka.Fetched) bool {
	o, isOmission := tableevent.OmissionOf(m)
	if !isOmission || !o.IsOfReload() || !c.selects(o.Table) {
		return false
	}
	return c.noteMissingRow(c.named(partitionOf(m), o.Table), o.Cause, m.Offset)
}

// noteSkippedRow is noteOmittedRow for a message that the sink itself skips.
func (c *catalog) noteSkippedRow(ctx context.Context, m *kafka.Fetched, cause string) error {
	if !isStream(m) || tableevent.OriginOf(m.Headers) != tableevent.OriginReload {
		return nil
	}
	if t := c.tableOf(m); t == nil || !c.noteMissingRow(t, cause, m.Offset) {
		return nil
	}
	return c.save(ctx)
}

// noteMissingRow reports whether the table has changed. One note serves all rows of a reload.
func (c *catalog) noteMissingRow(t *table, cause string, offset int64) bool {
	last := &t.SkippedRow
	if cause == contract.ToleratedInReload {
		last = &t.ToleratedRow
	}
	if *last > t.Begun || *last > offset {
		return false
	}
	*last = offset + 1
	c.touch(t)
	return true
}

// abandonIfIncomplete turns the end of a reload with a skipped row into a mere description. A table
// without a key can only be replaced as a whole, so a tolerated row would stop all its reloads.
func (t *table) abandonIfIncomplete(e *connectors.TableEvent, sample *record.Record, offset int64) {
	isInReload := func(row int64) bool { return row > t.Reloaded && row <= offset }
	change, _ := sample.Value.(*record.ChangeEvent)
	isKeyless := change != nil && !change.Table.HasKey()
	lacksRow := isInReload(t.SkippedRow) || isInReload(t.ToleratedRow) && !isKeyless
	if e.Kind == connectors.TableReloadEnded && lacksRow {
		e.Kind, e.Reload, e.Cause = connectors.TableDescribed, "", ""
	}
}
