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
	"github.com/millrace/millrace/internal/network/backoff"
)

// PostgreSQL rejects UPDATE and DELETE on a published table without replica identity. With table events, such a table
// stays out of the publication. The connector polls it, and reloads it when it has changed.

const (
	// probeEvery is the pause between two probes of the catalog and the statistics.
	probeEvery = time.Second
	// pollAllEvery is the interval of polls without a hint from the statistics, which can be off or lose counts.
	pollAllEvery = 5 * time.Minute
)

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
	if err := c.exec(ctx, beginFrozen); err != nil {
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
	return s.snap.Do(ctx, func() { s.snap.Repeat(t.id(), "has changed, and cannot be published") })
}

// prober notices changes sooner than surveys do, at a small part of their cost.
type prober struct {
	*stream
	c *conn
	// transactions, catalog and counts are the last results of the probes.
	transactions, catalog string
	counts                map[uint32]int64
	// nextCatalog and nextAll are the earliest times of the next probe of the catalog and the next poll of all tables.
	nextCatalog, nextAll time.Time
}

// probe wakes the watcher when the catalog has changed, and polls the tables whose statistics have. It ends with ctx.
func (s *stream) probe(ctx context.Context) error {
	p := &prober{stream: s}
	defer func() { p.c.close() }()
	for failures := 0; ; {
		if err := backoff.Sleep(ctx, probeEvery); err != nil {
			return err
		}
		err := p.once(ctx)
		if err == nil {
			failures = 0
			s.findings(checkPolls)
			continue
		}
		p.c.close()
		p.c = nil
		if failures++; failures == watchFailures && len(s.polls.tables()) > 0 {
			s.findings(checkPolls, connectors.Finding{
				Code:    connectors.CodeCheckFailed,
				Message: fmt.Sprintf("The connector cannot check its tables without replica identity for changes: %v", err),
				Fix:     "remove the cause; the connector keeps trying",
			})
		}
	}
}

func (p *prober) once(ctx context.Context) (err error) {
	if p.c == nil {
		if p.c, err = p.set.dial(ctx); err != nil {
			return err
		}
	}
	if err := p.probeCatalog(ctx); err != nil {
		return err
	}
	return p.probeCounts(ctx)
}

func (p *prober) probeCatalog(ctx context.Context) error {
	if time.Now().Before(p.nextCatalog) {
		return nil
	}
	now, err := p.c.one(ctx, "SELECT txid_current_snapshot()")
	if err != nil || now[0] == p.transactions {
		return err
	}
	began := time.Now()
	row, err := p.c.one(ctx, "SELECT sum(d.sum + c.xmin::text::int8) FROM ("+declarationsSQL+
		") d JOIN pg_class c ON c.oid=d.oid WHERE c.relkind IN ('r','p') AND c.relpersistence<>'t'")
	if err != nil {
		return err
	}
	if row[0] != p.catalog {
		signal(p.wake)
	}
	p.transactions, p.catalog, p.nextCatalog = now[0], row[0], began.Add(watchShare*time.Since(began))
	return nil
}

func (p *prober) probeCounts(ctx context.Context) error {
	tables, roots := p.polls.tables(), map[uint32]uint32{}
	if len(tables) == 0 {
		return nil
	}
	for oid, t := range tables {
		roots[oid] = oid
		for part := range t.Parts {
			roots[part] = oid
		}
	}
	rows, err := p.c.query(ctx, "SELECT o, pg_stat_get_tuples_inserted(o) + pg_stat_get_tuples_updated(o) + "+
		"pg_stat_get_tuples_deleted(o) + coalesce(pg_relation_filenode(o)::int8, 0) FROM unnest("+
		oidArray(maps.Keys(roots))+") o")
	if err != nil {
		return err
	}
	counts := map[uint32]int64{}
	for _, r := range rows {
		counts[roots[oidOf(r[0])]] += atoi(r[1])
	}
	if time.Now().After(p.nextAll) {
		p.counts, p.nextAll = nil, time.Now().Add(pollAllEvery)
	}
	for oid, t := range tables {
		if last, ok := p.counts[oid]; !ok || last != counts[oid] {
			if err := p.poll(ctx, p.c, t); err != nil {
				return err
			}
		}
	}
	p.counts = counts
	return nil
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
