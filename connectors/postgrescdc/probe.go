package postgrescdc

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/network/idle"
)

// A probe is one statement whose result changes with each input of a survey. An idle source only
// probes. So a new input of surveys must also become a part of catalogSQL or serverSQL.

const (
	// probeEvery and idleProbeEvery are the pauses between two probes, with and without changes.
	probeEvery     = time.Second
	idleProbeEvery = 5 * time.Second
	probeTimeout   = 30 * time.Second
)

// probeTurns is shared by all tasks of the process.
var probeTurns idle.Turns

// probes is the state that the prober shares with the other goroutines of a task.
type probes struct {
	// primary and slotServer are the connections of the checks. They differ only with a standby.
	primary, slotServer *idle.Conn[*conn]
	latest              atomic.Pointer[reading]
	end                 cdc.LogEnd[lsn]
	// changed means that the stream has had changes since the prober's last tick.
	changed atomic.Bool
	// loginDoubted asks for a login before the next survey.
	loginDoubted atomic.Bool
	// keepAlives counts the keep-alives that the stream has handled, and position is its place in the log.
	keepAlives, position atomic.Uint64
	receiver             atomic.Pointer[receiver]
}

// reading is the result of a probe.
type reading struct {
	at                            time.Time
	end                           lsn
	transactions, catalog, server string
	// guarded means that the event trigger protects the publication.
	guarded bool
	// delayed means that a standby can delay the log, or the visibility of a logged commit.
	delayed bool
	// counts has the write statistics of the polled tables.
	counts map[uint32]int64
}

func (s *settings) keptConn() *idle.Conn[*conn] {
	return idle.NewConn(s.dial, (*conn).close, func(c *conn, _ error) bool { return c.c.IsClosed() })
}

func (p *probes) open(s *settings) {
	p.primary = s.keptConn()
	p.slotServer = p.primary
	if s.standby != nil {
		p.slotServer = s.standby.keptConn()
	}
}

// recent returns the last reading, or nil if the probes fail or are late.
func (p *probes) recent() *reading {
	if r := p.latest.Load(); r != nil && time.Since(r.at) < idleProbeEvery+3*probeEvery {
		return r
	}
	return nil
}

// renew logs in to each server again.
func (p *probes) renew(ctx context.Context) error {
	if err := p.primary.Renew(ctx); err != nil || p.slotServer == p.primary {
		return err
	}
	return p.slotServer.Renew(ctx)
}

func (p *probes) readEnd(ctx context.Context) (end lsn, err error) {
	err = p.primary.Ask(ctx, func(ctx context.Context, c *conn) error {
		row, err := c.one(ctx, "SELECT pg_current_wal_flush_lsn()")
		if err == nil {
			end, err = parseLSN(row[0])
		}
		return err
	})
	return end, cmp.Or(ctx.Err(), err)
}

// catalogSQL is an expression that changes with the definitions and grants of the database, and
// with the publication. Temporary tables do not change it.
func (c *conn) catalogSQL() string {
	schemas := ""
	if c.major() >= 15 {
		schemas = "UNION ALL SELECT xmin FROM pg_publication_namespace WHERE pnpubid IN (SELECT oid FROM pub)"
	}
	return `(WITH pub AS (SELECT oid, xmin FROM pg_publication WHERE pubname=` + quoteText(c.set.publication) + `),
	rel AS (SELECT oid, xmin FROM pg_class WHERE oid>=16384 AND relkind IN ('r','p','c') AND relpersistence<>'t')
	SELECT count(*) || '-' || sum(hashtext(xmin::text)) FROM (SELECT xmin FROM rel
	UNION ALL SELECT xmin FROM (SELECT attrelid, xmin FROM pg_attribute WHERE attrelid>=16384 AND attnum>0
		UNION ALL SELECT adrelid, xmin FROM pg_attrdef UNION ALL SELECT indrelid, xmin FROM pg_index
		UNION ALL SELECT conrelid, xmin FROM pg_constraint UNION ALL SELECT inhrelid, xmin FROM pg_inherits
		UNION ALL SELECT objid, xmin FROM pg_depend WHERE classid='pg_class'::regclass AND deptype='e'
		) part(rel, xmin) WHERE rel=0 OR rel IN (SELECT oid FROM rel)
	UNION ALL SELECT xmin FROM pg_namespace WHERE nspname NOT LIKE 'pg\_%'
	UNION ALL SELECT xmin FROM pg_type WHERE oid>=16384 AND typtype IN ('d','e','r')
	UNION ALL SELECT xmin FROM pg_enum
	UNION ALL SELECT xmin FROM pg_proc WHERE oid>=16384 AND provolatile='i'
	UNION ALL SELECT xmin FROM pub
	UNION ALL SELECT xmin FROM pg_publication_rel WHERE prpubid IN (SELECT oid FROM pub) ` + schemas + `) versions)`
}

// serverSQL is an expression that changes with the server's settings, the user's roles and the slot.
// Only the statistics of pg_authid show a new password.
func (c *conn) serverSQL() string {
	slot, standbys, passwords := "plugin, database", "NULL", "NULL"
	if c.major() >= 15 { // older servers write a file for each reading of the statistics
		passwords = "pg_stat_get_tuples_updated('pg_authid'::regclass)"
	}
	if c.major() >= 13 {
		slot += ", wal_status IN ('unreserved','lost'), wal_status='lost'"
	}
	if c.major() >= failoverSince/10000 {
		slot, standbys = slot+", failover", "("+absentStandbysSQL+")"
	}
	return `ROW(pg_postmaster_start_time(), pg_is_in_recovery(), current_setting('hot_standby_feedback'),
	(SELECT pending_restart FROM pg_settings WHERE name='wal_level'),
	(SELECT ROW(rolname, rolsuper, rolreplication, rolbypassrls, rolcanlogin, rolconnlimit, rolvaliduntil<now())
		FROM pg_roles WHERE rolname=current_user), ` + passwords + `,
	(SELECT xmin FROM pg_database WHERE datname=current_database()),
	(SELECT sum(hashtext(concat(oid, pg_has_role(oid, 'USAGE')))) FROM pg_roles
		WHERE current_setting('is_superuser')='off' AND pg_has_role(oid, 'MEMBER')),
	(SELECT ROW(` + slot + `) FROM pg_replication_slots WHERE slot_name=` + quoteText(c.set.slot) + `), ` + standbys + `)`
}

// prober gives the surveys their reasons, and polls the tables whose statistics have changed.
type prober struct {
	*stream
	schedule idle.Schedule
	last     reading
	standby  string
	// polled has the counts at the last successful polls.
	polled map[uint32]int64
	// nextCatalog and nextAll are the earliest times to read the catalog, and to poll all tables.
	nextCatalog, nextAll time.Time
	catalogTook          time.Duration
}

// probe runs the prober until ctx ends.
func (s *stream) probe(ctx context.Context) error {
	defer s.probes.primary.Close()
	defer s.probes.slotServer.Close()
	p := &prober{stream: s, schedule: idle.Schedule{Every: idleProbeEvery - probeEvery/2}} // ticks jitter
	for failures := 0; backoff.Sleep(ctx, backoff.Align(probeEvery)) == nil; {
		if !p.isDue(time.Now()) && failures == 0 {
			continue
		}
		err := p.once(ctx)
		if err == nil {
			failures = 0
			s.findings(checkPolls)
			continue
		}
		s.log.Debug("cannot probe the catalog", "err", err)
		signal(s.doubt)
		if failures++; failures == watchFailures && len(s.polls.tables()) > 0 {
			s.findings(checkPolls, connectors.Finding{
				Code: connectors.CodeCheckFailed,
				Fix:  "remove the cause; Millrace keeps trying",
			}.WithMessage("Millrace cannot check its tables without replica identity for changes: %v", err))
		}
	}
	return ctx.Err()
}

// followsTables reports whether the connector acts on changes of the catalog without a delay.
func (s *settings) followsTables() bool { return s.TableEvents && s.SnapshotMode != cdc.InitialOnly }

func (p *prober) isDue(now time.Time) bool {
	if p.probes.changed.Swap(false) {
		signal(p.doubt) // a survey settles the stream's notes of relations and truncations
		if p.set.followsTables() {
			p.schedule.NoteActivity(now)
		}
	}
	if lsn(p.probes.position.Load()) > p.last.end { // DDL moves the log, but so does any other database
		p.schedule.NoteHint()
	}
	return p.schedule.Take(now)
}

func (p *prober) once(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var now *reading
	endTurn := probeTurns.Await(ctx, p.set.addr())
	tables := p.polls.tables()
	err := p.probes.primary.Use(bounded, func(c *conn) (err error) {
		now, err = p.read(bounded, c, tables)
		return err
	})
	endTurn()
	p.probes.latest.Store(now)
	if err != nil {
		return err
	}
	p.probes.end.Note(now.end)
	before := p.last
	p.last = *now
	if now.server != before.server && before.server != "" {
		p.probes.loginDoubted.Store(true)
	}
	if p.standbyDiffers(bounded) || now.server != before.server || now.catalog != before.catalog {
		signal(p.doubt)
	}
	if !p.set.followsTables() {
		return nil
	}
	if now.catalog != before.catalog {
		signal(p.wake)
	}
	if now.catalog != before.catalog || !maps.Equal(now.counts, before.counts) {
		p.schedule.NoteActivity(now.at)
	}
	return p.pollChanged(ctx, tables)
}

// read sends the probe. The server scans the catalog only if a transaction has ended since its last scan.
func (p *prober) read(ctx context.Context, c *conn, polled map[uint32]*surveyed) (*reading, error) {
	roots := map[uint32]uint32{}
	for oid, t := range polled {
		roots[oid] = oid
		for part := range t.Parts {
			roots[part] = oid
		}
	}
	began := time.Now()
	row, err := c.one(ctx, fmt.Sprintf(`SELECT pg_current_wal_flush_lsn(), txid_current_snapshot(),
	CASE WHEN %t AND txid_current_snapshot()::text<>%s THEN %s END, %s,
	%s AND current_setting('event_triggers', true) IS DISTINCT FROM 'off'
		AND EXISTS (SELECT FROM pg_publication p WHERE pubname=%s AND %s),
	concat(current_setting('synchronous_standby_names'), current_setting('synchronized_standby_slots', true))<>'',
	(SELECT string_agg((pg_stat_get_tuples_inserted(o) + pg_stat_get_tuples_updated(o) + pg_stat_get_tuples_deleted(o) +
		coalesce(pg_relation_filenode(o)::int8, 0)) || ':' || o, ' ') FROM unnest(%s) o)`,
		began.After(p.nextCatalog), quoteText(p.last.transactions), c.catalogSQL(), c.serverSQL(),
		guardedSQL, quoteText(p.set.publication), markedSQL, oidArray(maps.Keys(roots))))
	if err != nil {
		return nil, err
	}
	r := &reading{
		at: time.Now(), transactions: p.last.transactions, catalog: p.last.catalog, server: row[3],
		guarded: row[4] == "t", delayed: row[5] == "t" || p.set.standby != nil, counts: map[uint32]int64{},
	}
	if took := r.at.Sub(began); row[2] != "" {
		r.transactions, r.catalog = row[1], row[2]
		p.nextCatalog, p.catalogTook = began.Add(watchShare*min(took, p.catalogTook)), took
	}
	for field := range strings.FieldsSeq(row[6]) {
		count, oid, _ := strings.Cut(field, ":")
		r.counts[roots[oidOf(oid)]] += atoi(count)
	}
	r.end, err = parseLSN(row[0])
	return r, err
}

// standbyDiffers reports whether the state of the standby has changed, or is unknown.
func (p *prober) standbyDiffers(ctx context.Context) bool {
	if p.set.standby == nil {
		return false
	}
	before := p.standby
	err := p.probes.slotServer.Use(ctx, func(c *conn) error {
		row, err := c.one(ctx, "SELECT "+c.serverSQL())
		p.standby = strings.Join(row, "")
		return err
	})
	return err != nil || p.standby != before
}

func (p *prober) pollChanged(ctx context.Context, tables map[uint32]*surveyed) error {
	if time.Now().After(p.nextAll) {
		p.polled, p.nextAll = nil, time.Now().Add(pollAllEvery)
	}
	for oid, t := range tables {
		if count, ok := p.polled[oid]; ok && count == p.last.counts[oid] {
			continue
		}
		if err := p.probes.primary.Use(ctx, func(c *conn) error { return p.poll(ctx, c, t) }); err != nil {
			return err
		}
	}
	p.polled = p.last.counts
	return nil
}
