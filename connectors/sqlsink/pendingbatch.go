package sqlsink

import (
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/schedule"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// pendingBatch has the pending changes of a batch, and their description for the scheduler. The
// appliers only read it.
type pendingBatch struct {
	schedule.Batch
	// tables are in the order of Batch.Tables.
	tables   []*pending
	onStream bool
	// clashing names the tables whose rows must keep the source's order for a second unique index.
	clashing map[string]bool
	// alsoStores are offsets that the first commit must store besides those of its records.
	alsoStores map[connectors.TopicPartition]int64
}

// describe returns the pending changes of the records before end.
func (p *parallel) describe(tables []*pending, end int, canCut func(position int) bool) *pendingBatch {
	work := &pendingBatch{
		End: end, CanCut: canCut, tables: tables, onStream: p.connections.onStream,
		clashing: p.clashes.recent(time.Now()),
	}
	for _, table := range tables {
		described := schedule.Table{Order: orderOf(table), Changes: make([]schedule.Change, len(table.changes))}
		if work.clashing[table.t.Name] {
			described.Order = schedule.InOrder
		}
		previous := table.previous
		if table.versions {
			previous = previousVersions(table.changes)
		}
		for i := range table.changes {
			c := &table.changes[i]
			described.Changes[i] = schedule.Change{Position: c.Index, Previous: schedule.NoChange, IsDelete: c.Row == nil}
			if !table.keyless {
				described.Changes[i].Previous = previous[i]
			}
		}
		work.Tables = append(work.Tables, described)
	}
	return work
}

// orderOf says which changes of a table depend on each other. A second unique index does not count:
// the log seldom has its old values, and the server refuses a wrong order.
func orderOf(p *pending) schedule.Order {
	switch {
	case p.hasHazards():
		return schedule.InOrder
	case p.keyless && !p.deletes && len(p.previous) == 0:
		return schedule.ByKey // it has only new rows
	case p.keyless || len(p.t.Key) == 0:
		return schedule.InOrder
	case p.versions && slices.ContainsFunc(p.changes, dependsOnOtherKeys):
		return schedule.InOrder
	case p.versions:
		return schedule.EachByKey
	case p.deletes && slices.ContainsFunc(p.changes[0].Shape.Keys, mayFold):
		return schedule.DeletesFirst
	}
	return schedule.ByKey
}

// hasHazards reports whether the table has a trigger, or another reason why a change can affect other rows.
func (p *pending) hasHazards() bool {
	return slices.ContainsFunc(p.copies, func(c *follow.State) bool { return len(detailsOf(c).Hazards) > 0 })
}

// mayFold reports whether the server may take two different values of a key for one, as 'a' and 'A',
// or 1.0 and 1.00.
func mayFold(f sqldb.Field) bool {
	isInteger := f.To.Kind == "whole" && !sqldb.IsDecimal(f.To.Type)
	return !isInteger && f.From.Family != record.FamilyUUID
}

// clashMemory is how long a table keeps the source's order after frequent collisions.
const clashMemory = 30 * time.Second

// clashes has the time of such collisions for each table with a second unique index.
type clashes map[string]time.Time

// note records collisions in one of some tables.
func (c clashes) note(suspects []*pending, now time.Time) {
	for _, p := range suspects {
		if p.t.Columns[0].Astray {
			c[p.t.Name] = now
		}
	}
}

// recent returns the tables with recent collisions, and forgets the others.
func (c clashes) recent(now time.Time) map[string]bool {
	maps.DeleteFunc(c, func(_ string, at time.Time) bool { return now.Sub(at) > clashMemory })
	tables := map[string]bool{}
	for name := range c {
		tables[name] = true
	}
	return tables
}
