package postgrescdc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
)

// PostgreSQL rejects UPDATE and DELETE on a published table without replica identity. With table events, such a table
// stays out of the publication. The connector polls it, and reloads it when it has changed.

// pollAllEvery is the interval of polls without a hint from the statistics, which can be off or lose counts.
const pollAllEvery = 5 * time.Minute

// polls reports whether the connector polls the tables that it cannot publish.
func (s *settings) polls() bool { return s.TableEvents && s.ReadsNew() && s.autocreate != "all_tables" }

// markPolled finds the tables that the publication should not have.
func (s *settings) markPolled(info *serverInfo) {
	for i := range info.tables {
		t := &info.tables[i]
		needsLog := t.id == s.signals || s.isContext(t.id) && !t.unlogged
		t.polled = s.polls() && !needsLog &&
			(!t.told || len(t.untold) > 0 || info.lacksGenerated(t.id) || (t.unfillable || t.ambiguous) && s.Shape.Stream)
	}
}

// polls is the state of the polled tables. It is safe for concurrent use.
type polls struct {
	latest atomic.Pointer[map[uint32]*surveyed]
	// contents has the result of contentSQL at each table's last read, by OID, until a poll finds a difference.
	contents sync.Map
	// lives has the result of lifeSQL at each table's last read, by OID.
	lives sync.Map
}

func (p *polls) tables() map[uint32]*surveyed {
	if m := p.latest.Load(); m != nil {
		return *m
	}
	return nil
}

// report adds the polled tables to the task's detail.
func (p *polls) report(out map[string]string, mark cdc.Marker) {
	var names []string
	for _, t := range p.tables() {
		names = append(names, t.id().String())
	}
	slices.Sort(names)
	mark.Report(out, connectors.MarkPolled, names)
}

func (p *polls) update(v *survey) {
	tables := map[uint32]*surveyed{}
	for oid, t := range v.tables {
		if t.polled && t.readable {
			tables[oid] = t
		}
	}
	for oid := range p.tables() {
		if tables[oid] == nil {
			p.contents.Delete(oid)
			p.lives.Delete(oid)
		}
	}
	p.latest.Store(&tables)
}

// contentSQL is a query whose result changes with each new or removed row version of a table.
func contentSQL(from string) string {
	return "SELECT concat(count(*), ' ', sum(hashtext(concat(tableoid, ctid, xmin))), ' ', sum(xmin::text::int8)) FROM " +
		from
}

// lifeSQL is a query whose result changes when the server may have emptied a table's unlogged rows.
// The recovery after a crash resets the statistics, also if the postmaster keeps running. The result
// is empty for a table whose rows are all logged.
func lifeSQL(oid uint32) string {
	return fmt.Sprintf(`WITH RECURSIVE tree(oid) AS (
		SELECT %d::oid UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent=tree.oid)
		SELECT CASE WHEN bool_or(relpersistence='u')
			THEN concat(pg_postmaster_start_time(), ' ', pg_stat_get_bgwriter_stat_reset_time()) ELSE '' END
		FROM tree JOIN pg_class c ON c.oid=tree.oid`, oid)
}

// limitAfterCrash limits a table's reload, unless no crash can have emptied it since its last read.
func (c *snapshotConn) limitAfterCrash(ctx context.Context, r *reader) error {
	life, err := c.one(ctx, lifeSQL(r.oid))
	if err != nil {
		return err
	}
	var beginsAgain bool
	if last, _ := c.s.polls.lives.Load(r.oid); life[0] != "" && life[0] != last {
		if err := c.s.snap.Do(ctx, func() { beginsAgain = c.s.snap.Limit(r.shape.id) }); err != nil {
			return err
		}
	}
	c.s.polls.lives.Store(r.oid, life[0])
	if beginsAgain {
		return snapshot.ErrOutdated
	}
	return nil
}

// beginPolled begins the transaction that reads a polled table, and notes the content that it sees.
func (c *snapshotConn) beginPolled(ctx context.Context, r *reader) error {
	c.s.polls.contents.Delete(r.oid)
	var err error
	if r.shape.feedsEvents && c.set.Overrides[r.id.String()] == "" {
		err = c.beginAudit(ctx, r)
	} else {
		err = c.exec(ctx, beginFrozen)
	}
	if err != nil {
		return err
	}
	if err := c.checkFrozen(ctx, r); err != nil {
		return err
	}
	if err := c.limitAfterCrash(ctx, r); err != nil {
		return err
	}
	row, err := c.one(ctx, contentSQL(r.shape.from))
	if err == nil {
		c.s.polls.contents.Store(r.oid, row[0])
	}
	return changed(err)
}

// poll requests a reload of a table unless it has the content of its last read.
func (s *stream) poll(ctx context.Context, c *conn, t *surveyed) error {
	if read, ok := s.polls.contents.Load(t.OID); ok {
		from := t.id().quoted()
		if len(t.Parts) == 0 {
			from = "ONLY " + from
		}
		row, err := c.one(ctx, contentSQL(from))
		if errors.Is(changed(err), snapshot.ErrChanged) { // the next survey finds the cause
			return nil
		} else if err != nil || row[0] == read {
			return err
		}
		s.polls.contents.CompareAndDelete(t.OID, read)
	}
	return s.snap.Do(ctx, func() { s.snap.Repeat(t.id(), causePolled) })
}

// publishEach is publishing for a connector that polls. Each table has its own transaction: a statement that locks
// several tables can deadlock with a migration, and make it fail.
func (s *settings) publishEach(info *serverInfo, options string) (sql string, joined []tableID) {
	var b strings.Builder
	run := func(verb, rest string) {
		fmt.Fprintf(&b, "BEGIN; %s PUBLICATION %s%s; COMMIT; ", verb, quoteName(s.publication), rest)
	}
	if info.pub == nil {
		run("CREATE", options)
	} else if !info.pub.owned {
		return "", nil
	}
	extra := maps.Clone(info.have)
	for _, t := range s.wanted(info) {
		if _, has := info.have[t.id]; !has && !t.polled {
			joined = append(joined, t.id)
		} else if !t.polled {
			delete(extra, t.id)
		}
	}
	for id := range extra {
		if !s.shared && !info.pub.schemas {
			run("ALTER", " DROP TABLE ONLY "+id.quoted())
		}
	}
	for _, id := range joined {
		run("ALTER", " ADD TABLE ONLY "+id.quoted())
	}
	if info.pub == nil {
		joined = nil
	}
	return b.String(), joined
}
