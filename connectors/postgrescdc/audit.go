package postgrescdc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/network/backoff"
)

// The log lacks the updates and deletes of an unpublished table. Targets of events must learn when
// they have missed one, and only then. So the stream keeps a digest of the table's last read and of
// the logged inserts since. If the next read has another digest, something else has happened. The
// end of that reload then has a cause, which the sinks report.

// causePolled is the cause of a polled table's reloads. It is stored in offsets.
const causePolled = "has changed, and cannot be published"

// content is the digest of some rows, in any order.
type content struct {
	Rows int64  `json:"rows"`
	Sum  uint64 `json:"sum,string"`
	// Layout is that of all rows, or mixedLayouts. It is 0 without rows.
	Layout uint32 `json:"layout"`
}

const mixedLayouts = 1

// layoutOf identifies the columns of a table that the log has.
func layoutOf(sh *shape) uint32 {
	var sum uint64
	for _, c := range sh.columns[:len(sh.columns)-sh.computed] {
		sum = xxh3.HashStringSeed(fmt.Sprint(c.col.Name, c.col.Type, c.col.Values, c.out >= 0, c.rule != nil), sum)
	}
	return max(uint32(sum), mixedLayouts+1)
}

// contentOf returns the digest of one row.
func contentOf(sh *shape, row record.Row) content {
	var sum uint64
	for i := range sh.columns[:len(sh.columns)-sh.computed] {
		if at := sh.columns[i].out; at >= 0 {
			sum = xxh3.HashSeed(row[at].B, sum*31+row[at].Uint()+uint64(row[at].Kind))
		}
	}
	return content{Rows: 1, Sum: sum, Layout: sh.layout}
}

func (c *content) add(more content) {
	if c.Layout != 0 && more.Layout != 0 && c.Layout != more.Layout {
		c.Layout = mixedLayouts
	}
	c.Rows, c.Sum, c.Layout = c.Rows+more.Rows, c.Sum+more.Sum, cmp.Or(c.Layout, more.Layout)
}

// differs reports whether two digests are known to have other rows. Across a change of the columns,
// only the numbers of rows tell.
func (c *content) differs(other content) bool {
	return c.Rows != other.Rows || c.Layout == other.Layout && c.Layout != mixedLayouts && c.Sum != other.Sum
}

// watched is the stored state of a table whose changes targets of events can miss.
type watched struct {
	// IsNew means that the table was created while the connector ran, and awaits its first read.
	IsNew bool `json:"new,omitempty"`
	// IsRecreated means that the table has the name of a dropped one, and awaits its load.
	IsRecreated bool `json:"recreated,omitempty"`
	// Content is the digest of the last read and the later inserts, or nil if that is unknown.
	Content *content `json:"content,omitempty"`
	// Changes is the result of changeCounts at the last read. With HasLeft, it is that from before
	// the table has left the publication, and no read has followed yet.
	Changes int64 `json:"changes,omitempty"`
	HasLeft bool  `json:"left,omitempty"`
	// Missed is the cause for the end of the next reload, or empty.
	Missed string `json:"missed,omitempty"`
}

// audit follows one read of a watched table.
type audit struct {
	oid uint32
	// visible is the read's snapshot. It is nil if the stream stands at that snapshot.
	visible *visibility
	changes int64
	// expected is the digest that the read should have, or nil. later has the inserts that it
	// cannot see.
	expected *content
	later    content
	// found belongs to the reader, until it has handed on its last batch.
	found content
}

// watch returns the state of a table for a change, and adds it if necessary.
func (k *knownTables) watch(oid uint32) *watched {
	if k.Watched == nil {
		k.Watched = map[uint32]*watched{}
	}
	if k.Watched[oid] == nil {
		k.Watched[oid] = &watched{}
	}
	k.headDirty = true
	return k.Watched[oid]
}

func (s *stream) countInsert(oid uint32, row record.Row, isInRead bool) {
	sh := s.shapes[oid]
	one := contentOf(sh, row)
	if w := s.known.Watched[oid]; w != nil && w.Content != nil {
		s.known.watch(oid).Content.add(one)
	}
	switch a := s.audits[sh.id]; {
	case a == nil:
	case !isInRead:
		a.later.add(one)
	case a.expected != nil:
		a.expected.add(one)
	}
}

// countTruncation also forgets a running read, which begins again.
func (s *stream) countTruncation(oid uint32) {
	s.known.watch(oid).Content = &content{}
	delete(s.audits, s.shapes[oid].id)
}

// changeCounts returns the updates and deletes that the server's statistics have counted for tables
// and their partitions. They lag by some seconds, and include changes that were rolled back.
func (c *conn) changeCounts(ctx context.Context, oids ...uint32) (map[uint32]int64, error) {
	rows, err := c.query(ctx, fmt.Sprintf(`WITH RECURSIVE tree(root, oid) AS (SELECT o, o FROM unnest(%s) o
		UNION ALL SELECT root, inhrelid FROM tree JOIN pg_inherits ON inhparent=tree.oid
		JOIN pg_class c ON c.oid=inhrelid AND relispartition)
		SELECT root, sum(pg_stat_get_tuples_updated(oid) + pg_stat_get_tuples_deleted(oid)) FROM tree GROUP BY 1`,
		oidArray(slices.Values(oids))))
	counts := map[uint32]int64{}
	for _, r := range rows {
		counts[oidOf(r[0])] = atoi(r[1])
	}
	return counts, err
}

// beginAudit begins the transaction that reads a polled table for which the stream emits inserts.
// It returns when the stream has emitted all inserts that the transaction sees, so that none of
// them can follow the read.
func (c *snapshotConn) beginAudit(ctx context.Context, r *reader) error {
	s := c.s
	other, err := c.set.dial(ctx) // logEnd may have to commit
	if err != nil {
		return err
	}
	defer other.close()
	if err := s.awaitLogEnd(ctx, other); err != nil { // the transaction must not stay open for a backlog
		return err
	}
	counts, err := other.changeCounts(ctx, r.oid)
	if err != nil {
		return err
	}
	r.audit = &audit{oid: r.oid, changes: counts[r.oid]}
	// The stream stands meanwhile, so each insert is either visible, or finds the snapshot.
	if derr := s.snap.Do(ctx, func() { err = c.takeSnapshot(ctx, r) }); derr != nil || err != nil {
		return cmp.Or(derr, err)
	}
	bounded, cancel := context.WithTimeout(ctx, snapshot.StallMax)
	defer cancel()
	if err = s.awaitLogEnd(bounded, other); err != nil && ctx.Err() == nil && bounded.Err() != nil {
		return snapshot.ErrOutdated
	}
	return err
}

// takeSnapshot runs on the stream's goroutine.
func (c *snapshotConn) takeSnapshot(ctx context.Context, r *reader) error {
	row, err := c.one(ctx, beginFrozen+"; SELECT txid_current_snapshot()")
	if err != nil {
		return err
	}
	r.audit.visible, err = parseVisibility(row[0])
	if err != nil {
		return err
	}
	if !r.audit.visible.sees(c.s.recent) { // a commit is in the log before it is visible
		return snapshot.ErrOutdated
	}
	if w := c.s.known.Watched[r.oid]; w != nil && w.Content != nil {
		r.audit.expected = new(*w.Content)
	}
	c.s.audits[r.id] = r.audit
	return nil
}

// awaitLogEnd returns when the stream has passed the present end of the log.
func (s *stream) awaitLogEnd(ctx context.Context, c *conn) error {
	end, err := c.logEnd(ctx)
	for reached := false; err == nil; {
		err = s.snap.Do(ctx, func() {
			reached = s.at >= end
			if !reached && s.recv != nil {
				s.recv.tell(true)
			}
		})
		if reached {
			break
		}
		err = cmp.Or(err, backoff.Sleep(ctx, 10*time.Millisecond))
	}
	return err
}

// judgeReloads gives each end of a watched table's reload in a batch its cause.
func (s *stream) judgeReloads(b *cdc.Batch) {
	if len(s.audits)+len(s.known.Watched) == 0 {
		return
	}
	for i := range b.Records {
		e, ok := b.Records[i].Value.(*connectors.TableEvent)
		if ok && e.Kind == connectors.TableReloadEnded && e.Cause != connectors.CauseTruncated {
			s.judgeReload(tableID{e.Table.Database, e.Table.Name}, e)
		}
	}
}

func (s *stream) judgeReload(id tableID, e *connectors.TableEvent) {
	a, known := s.audits[id], s.known.byName[id]
	delete(s.audits, id)
	var w *watched
	switch {
	case a != nil:
		w = s.known.watch(a.oid)
		if a.expected != nil && a.expected.differs(a.found) || w.HasLeft && a.changes > w.Changes {
			w.Missed = "has had updates, deletes or other changes that PostgreSQL has not published"
		}
		a.found.add(a.later)
		w.IsNew, w.HasLeft, w.Content, w.Changes = false, false, &a.found, a.changes
		s.newTables.Delete(a.oid)
	case known != nil && s.known.Watched[known.OID] != nil:
		w = s.known.watch(known.OID)
	default:
		return
	}
	// A join takes no inserts from the log of an unpublished table, so its results lack them.
	isExplained := e.Cause == causePolled && !cdc.Matches(s.set.joinedTables, id.String()) ||
		e.Cause == causeRepublished && w.Content != nil
	if isExplained {
		e.Cause = ""
	}
	if e.For == "" { // otherwise not all sinks read the event
		e.Cause, w.Missed, w.IsRecreated = cmp.Or(w.Missed, e.Cause), "", false
	}
	if known != nil && !slices.Contains(known.Via, viaPolls) && w.Missed == "" {
		delete(s.known.Watched, known.OID)
	}
}

// noteMissed finds the changes that targets of events have missed at a table's change.
func (s *stream) noteMissed(c *tableChange, v *survey) {
	if c.kind != tableAltered || !s.set.feedsEvents(c.id) {
		return
	}
	for oid, hasRows := range c.now.loaded {
		if _, had := c.old.Parts[oid]; hasRows && !had {
			s.known.watch(c.now.OID).Missed = "got a partition that had rows"
		}
	}
	// No digest covers the time between a table's publication and the read before or after it.
	if c.now.polled && !slices.Contains(c.old.Via, viaPolls) {
		w := s.known.watch(c.now.OID)
		w.HasLeft, w.Content, w.Changes = true, nil, s.lastChanges[c.now.OID]
	}
	w := s.known.Watched[c.now.OID]
	if w != nil && w.Content != nil && !c.now.polled && v.changes[c.now.OID] > w.Changes {
		s.known.watch(c.now.OID).Missed = "has had updates or deletes before it could be published"
	}
}
