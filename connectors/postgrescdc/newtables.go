package postgrescdc

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// The log lacks the rows that a table gets before it is published. If the table was created while
// the connector ran, each row of its first read was inserted since. So that read sends inserts,
// which targets of events take for changes. It uses one snapshot at a known position of the log, as
// for a table without a key. The stream leaves out the table's changes up to there, and waits for
// the read, so no row comes twice or after its update.

// isNew reports whether a table awaits the read that sends its rows as inserts.
func (k *knownTables) isNew(oid uint32) bool {
	w := k.Watched[oid]
	return w != nil && w.IsNew
}

// noteNewTables finds the new tables in a survey, and forgets the watched tables that are gone.
// wasSelected reports whether the config has selected a name all along; else its rows are a load.
func (s *stream) noteNewTables(v *survey, wasSelected func(tableID) bool) {
	for oid := range s.known.Watched {
		if t := v.tables[oid]; t == nil || !s.set.feedsEvents(t.id()) {
			delete(s.known.Watched, oid)
			s.newTables.Delete(oid)
			s.known.headDirty = true
		}
	}
	for oid, t := range v.tables {
		// The OIDs alone would miss a table whose transaction has committed after that of a later
		// one.
		former, existed := s.lastNames[oid]
		if s.lastNames == nil {
			existed = oid <= s.known.Newest
		} else if existed && !wasSelected(former) && s.known.byName[t.id()] == nil {
			existed = false // for the targets, a table that moves in from outside is new too
		}
		isInLog := t.published && !t.polled || s.known.byOID[oid] != nil
		if !existed && !isInLog && s.set.feedsEvents(t.id()) && wasSelected(t.id()) {
			s.known.watch(oid).IsNew = true
		}
		if !existed && isInLog && !t.native && s.known.byOID[oid] == nil && s.known.byName[t.id()] == nil &&
			!s.known.isNew(oid) && s.set.feedsEvents(t.id()) && wasSelected(t.id()) {
			s.known.watch(oid).Missed = "was created, and may have got rows before it was published"
		}
		if s.known.isNew(oid) {
			s.newTables.Store(oid, true)
		}
	}
	s.lastNames = v.info.names
}

// restoreNewTables is noteNewTables for the start of a task that has stored notes.
func (s *stream) restoreNewTables(v *survey, p *position) {
	old, err := filters.Parse(p.Captured) // joined reports the error
	s.noteNewTables(v, func(id tableID) bool { return p.Captured == "" || err == nil && old.Table(id.schema, id.name) })
}

// readsAsInserts reports whether the next read of a table sends inserts. Without a free slot for
// its snapshot, a new table gets an ordinary load, so that the other tables do not wait for a
// person.
func (c *snapshotConn) readsAsInserts(ctx context.Context, oid uint32) (bool, error) {
	if _, isNew := c.s.newTables.Load(oid); !isNew {
		return false, nil
	}
	row, err := c.one(ctx, "SELECT count(*) < current_setting('max_replication_slots')::int FROM pg_replication_slots")
	if err != nil || row[0] == "t" {
		return err == nil, err
	}
	return false, c.s.snap.Do(ctx, func() {
		w := c.s.known.watch(oid)
		w.IsNew, w.Missed = false, "was created, and no replication slot was free to read its first rows as inserts"
		c.s.newTables.Delete(oid)
	})
}

// beginFirstRead precedes the snapshot of a new table.
func (c *snapshotConn) beginFirstRead(ctx context.Context, r *reader) error {
	counts, err := c.changeCounts(ctx, r.oid)
	r.audit = &audit{oid: r.oid, changes: counts[r.oid]}
	return err
}

// noteFirstRead follows the snapshot of a new table. The stream stands at its position.
func (c *snapshotConn) noteFirstRead(ctx context.Context, r *reader) error {
	return c.s.snap.Do(ctx, func() {
		c.s.audits[r.id] = r.audit
		if r.audit.changes > 0 {
			c.s.known.watch(r.oid).Missed = "was created, and had updates or deletes before its first read"
		}
	})
}

// addInsert adds a row of a new table's first read to a batch. The rows' own transactions are
// unknown, and a batch ends with a commit mark. So each batch counts as a transaction.
func (r *reader) addInsert(row record.Row, b *cdc.Batch, src *record.Source) {
	if len(b.Records) == 0 || src.TxnID == "" {
		now := time.Now()
		*src = record.Source{
			TimeMS: now.UnixMilli(), TimeUS: now.UnixMicro(), Pos: src.Pos, CommitPos: src.Pos,
			TxnID: fmt.Sprintf("new-%d-%d", r.oid, r.audit.found.Rows),
		}
	}
	b.Add(r.shape.topic, r.shape.table, record.OpCreate, nil, row, src)
}
