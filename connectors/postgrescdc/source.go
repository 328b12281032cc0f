package postgrescdc

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
)

// version is what events say of their writer.
const version = "0.1.0"

func init() {
	connectors.Register(connectors.Plugin{
		Class:          "postgres",
		Kind:           connectors.KindSource,
		Watches:        true,
		Helpers:        true,
		Version:        version,
		Doc:            "Captures the rows of PostgreSQL tables and all their changes, from a lock-free snapshot and a logical replication slot.",
		Spec:           spec,
		KeyConverter:   "json",
		ValueConverter: "canal-json",
		Validate:       validate,
		Diagnose:       diagnose,
		Leaves:         leaves,
		CheckOffset:    checkOffset,
		Transactions:   true,
		Tables:         places,
		Preview:        preview,
		ListTables:     listTables,
		NewSource:      func() connectors.SourceTask { return &source{} },
	})
	// Debezium's class: the same connector, with the defaults that an unchanged config relies on.
	connectors.Register(connectors.Plugin{
		Class:          debeziumClass,
		Kind:           connectors.KindSource,
		Watches:        true,
		Version:        version,
		Doc:            "The postgres connector with the defaults and the event format of Debezium's PostgreSQL connector.",
		Spec:           newSpec(debeziumDefaults),
		KeyConverter:   "debezium-json",
		ValueConverter: "debezium-json",
		JSONConverter:  "debezium-json",
		Validate:       validate,
		Diagnose:       diagnose,
		Leaves:         leaves,
		CheckOffset:    checkOffset,
		Transactions:   true,
		Tables:         places,
		Preview:        preview,
		ListTables:     listTables,
		NewSource:      func() connectors.SourceTask { return &source{} },
	})
}

const debeziumClass = "io.debezium.connector.postgresql.PostgresConnector"

var debeziumDefaults = map[string]string{
	keyTombstones: "true", cdc.KeyHeaders: "true", keySlot: "debezium", keyPublication: "dbz_publication", keyAutocreate: "all_tables",
	cdc.KeySkipped: "t", cdc.UnloggedKey.Name: cdc.UnloggedReport,
}

// validate asks the server.
func validate(ctx context.Context, config map[string]string) []configdef.Problem {
	s, problems := parseSettings("validate", config)
	if len(problems) > 0 {
		return problems
	}
	c, err := s.dial(ctx)
	if err != nil {
		return dialProblems(s, err)
	}
	defer c.close()
	info, general, err := s.inspect(ctx, c)
	if err != nil {
		return []configdef.Problem{configdef.Problem{Key: keyHost, Value: s.host}.WithMessage(
			"The server at %s does not answer: %v.", s.addr(), err)}
	}
	refusals, _ := s.refusals(info, info.tables)
	return append(append(general, refusals...).Problems(), s.replicationProblems(ctx)...)
}

func dialProblems(s *settings, err error) []configdef.Problem {
	if bad, ok := errors.AsType[*configdef.Error](err); ok {
		return bad.Problems
	}
	switch stateOf(err) {
	case statePassword, stateAuthorization:
		msg := fmt.Sprintf("The server at %s refuses user %q or its password (%v); check both, and the server's pg_hba.conf.", s.addr(), s.user, err)
		return []configdef.Problem{{Key: keyUser, Value: s.user, Message: msg}, {Key: keyPassword, Value: "[hidden]", Message: msg}}
	case stateNoDatabase:
		return []configdef.Problem{{Key: keyDatabase, Value: s.db, Message: fmt.Sprintf("The server at %s has no database %q; check the name.", s.addr(), s.db)}}
	case statePrivilege:
		return []configdef.Problem{{Key: keyUser, Value: s.user, Message: fmt.Sprintf("User %q may not connect to database %q; run GRANT CONNECT ON DATABASE %s TO %s.", s.user, s.db, quoteName(s.db), quoteName(s.user))}}
	}
	return cdc.NoConnection(s.host, s.addr(), err)
}

// source is a task: a stream and a snapshot, on goroutines that end with Close.
type source struct {
	cdc.Task
	stream  *stream
	watcher *tableWatcher
	read    chan lsn // has the place of the offset that says that nothing more is to be read, once it is durable
}

var (
	_ connectors.SourceTask = (*source)(nil)
	_ connectors.Backlogger = (*source)(nil)
	_ connectors.Signaler   = (*source)(nil)
)

// Open checks the server, finds the place to go on from, and starts to read.
func (t *source) Open(ctx context.Context, tc connectors.SourceContext) error {
	s, problems := parseSettings(tc.Connector, tc.Config)
	if err := configdef.AsError(problems); err != nil {
		return err
	}
	s.setOwner(tc.TaskContext)
	if tc.Task > 0 {
		s.endOlderSessions(ctx)
		return t.help(ctx, tc, s)
	}
	if err := s.Shape.Prepare(ctx, &t.Task, tc, s.Partition()); err != nil {
		return err
	}
	if s.SnapshotMode == cdc.InitialOnly {
		t.read = make(chan lsn, 1)
		t.Rest = func(ctx context.Context) error { return t.release(ctx, s, tc.Logger) }
		if at, err := t.AtRest(ctx, tc, s.Partition()); at != nil || err != nil {
			return errors.Join(err, t.Committed(ctx, connectors.Offset{Position: at}))
		}
	}
	offset, err := tc.Offset(ctx, s.Partition())
	if err != nil {
		return fmt.Errorf("cannot read the stored offset: %w", err)
	}
	var before *position // nil: the connector has not run yet
	if offset != nil {
		if before, err = decodePosition(offset); err != nil {
			return err
		}
	}
	c, err := s.dial(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	s.endOlderSessionsWith(ctx, c)
	info, general, err := s.inspect(ctx, c)
	if err != nil {
		return err
	}
	var refusals cdc.Refusals
	if before == nil {
		if err := s.awaitFreeSlot(ctx, c, info); err != nil {
			return err
		}
		refusals, _ = s.refusals(info, info.tables)
	} else {
		refusals = s.leaveOut(info, before.Active)
	}
	if err := append(general, refusals...).Err(); err != nil {
		if info.standby { // which may be promoted in a moment
			return connectors.Retriable(err)
		}
		return err
	}
	sql, joined, err := s.publishing(info)
	if err != nil {
		return fmt.Errorf("publication %s: %w", s.publication, err)
	}
	tc.Moved = awaits(tc.TaskContext)
	// Tables whose rows are to be read join while the log is followed: the offset has to tell of them first.
	joins := before != nil && s.ReadsNew() && len(joined) > 0
	if !joins {
		// Before the slot: its place must see the publication.
		if err := s.publish(ctx, c, sql); err != nil {
			return fmt.Errorf("publication %s: %w", s.publication, err)
		}
		if before == nil && len(joined) > 0 {
			if err := settled(ctx, c, tc.Moved); err != nil {
				return err
			}
		}
	}
	inserts, err := s.prepareInserts(ctx, c, info)
	if err != nil {
		return fmt.Errorf("publication %s: %w", s.insertPublication(), err)
	}
	now, err := s.identify(ctx)
	if err != nil {
		return err
	}
	p, stored, err := t.place(ctx, tc, s, c, info, now, before)
	if tc.SetFindings(checkWaiting); err != nil {
		return err
	}
	st := &stream{
		set: s, log: tc.Logger, report: tc.Report, changed: tc.SchemaChanged, out: cdc.NewOutbox(),
		batch: cdc.NewBatch(), epochs: map[tableID]uint64{},
		server: now, ends: cdc.Ends{Whole: tc.Whole}, published: map[tableID]bool{}, findings: tc.SetFindings,
		wake: make(chan struct{}, 1), doubt: make(chan struct{}, 1), audits: map[tableID]*audit{},
	}
	st.probes.open(s)
	t.stream, t.watcher = st, &tableWatcher{stream: st, surveys: make(chan *survey, 1)}
	st.stored.Store(&offset)
	st.schema = &schema{set: s, envelope: s.EnvelopeOf(s.Envelope.Connector, tc.Task), lookup: st.lookup}
	st.restore(p)
	st.ends.Resume(p.txn != 0)
	if stored {
		st.durable.Store(uint64(p.at))
		if p.xid != 0 { // it may still wait for a synchronous standby
			st.recent = []uint32{p.xid}
		}
	}
	st.snap = snapshot.New(snapshot.Options{
		Threads: s.Threads, ChunkRows: s.ChunkRows, RowsPerSecond: s.RowsPerSecond, Loads: tc.Loads,
		Only: s.SnapshotMode == cdc.InitialOnly, Logger: tc.Logger, Findings: tc.SetFindings, Mark: tc.MarkTables,
	}, st, p.Stored, st.snapshotConn)
	if err := st.snap.Share(ctx, tc, literal); err != nil {
		return err
	}
	if err := t.watcher.announceTables(ctx, tc); err != nil {
		return err
	}
	// Only a slot that is younger than the publication of inserts can read it from its position on.
	subscribes := subscription{OID: inserts}
	if info.slot != nil {
		subscribes.From = math.MaxUint64
	}
	return t.start(ctx, tc, c, p, before, joins, subscribes)
}

// start plans the snapshots and starts the goroutines. before is the stored position, and p is the same one unless the
// task begins with a new snapshot. joins means that tables wait to be published.
func (t *source) start(
	ctx context.Context, tc connectors.SourceContext, c *conn, p, before *position, joins bool, inserts subscription,
) error {
	st, s := t.stream, t.stream.set
	v, err := s.survey(ctx, c, nil)
	if err != nil {
		return err
	}
	tc.SetFindings(checkCapture, s.findings(v)...)
	for id := range v.info.have {
		if s.filter.table(id) {
			st.published[id] = true
		}
	}
	st.polls.update(v)
	for _, t := range st.polls.tables() {
		st.published[t.id()] = true
	}
	if len(st.published) == 0 && !joins {
		tc.Logger.Warn("the connector captures no table, because no table of the publication matches the config; check schema.include.list and table.include.list", "publication", s.publication)
	}
	if p.Active {
		st.plan(v.info)
	}
	var known *knownTables
	if p == before {
		if known, err = loadKnownTables(ctx, tc, p.revision); err != nil {
			return err
		}
	}
	if err := st.restoreTables(known, v, p); err != nil {
		return err
	}
	if inserts.From == 0 {
		st.known.Inserts = inserts
	} else if inserts.OID != st.known.Inserts.OID {
		st.known.Inserts = subscription{} // the first survey subscribes
	}
	if hasLostLog := before != nil && p != before; hasLostLog && s.TableEvents && cdc.InPipeline(tc) {
		st.noteVanished(v, before.system != p.system)
	}
	if p.gap {
		for id := range st.published {
			st.snap.Leftovers(id, "is read again because the server lost a part of its log")
		}
	}
	st.snap.ServeRequests()
	read := st.snap.Run
	switch news := known != nil || joins || len(st.snap.Expected()) > 0; {
	case news && s.SnapshotMode == cdc.InitialOnly: // it ends with what is there to be read
		read = func(ctx context.Context) error {
			if err := t.watcher.catchUp(ctx); err != nil {
				return err
			}
			return st.snap.Run(ctx)
		}
	case news, inserts.OID != 0:
		signal(st.wake)
	}
	run := []func(context.Context) error{
		st.run, read, st.watchSlot, t.watcher.watchTables, t.watcher.adoptSurveys, st.probe,
	}
	if s.followsTables() && s.unpublishes(v.info.pub) {
		if err := c.setGuard(ctx); err != nil {
			tc.Logger.Warn("cannot set up the event trigger millrace_guard", "err", err)
		}
		run = append(run, st.watchKeys)
	}
	t.BatchRows = s.BatchRows
	t.Start(t.Outlive(ctx), st.out.C, run...)
	return nil
}

// place is the position to go on from: the stored one, before, or the slot's with a snapshot where the mode says so. stored says which.
func (t *source) place(ctx context.Context, tc connectors.SourceContext, s *settings, c *conn, info *serverInfo, now identity, before *position) (p *position, stored bool, err error) {
	p = &position{Stored: snapshot.First(&s.Options), identity: now}
	if before != nil {
		p.Stored = snapshot.Begin(s.SnapshotMode != "no_data")
		err = s.checkSlot(ctx, before)
		if err == nil && (s.SnapshotMode != "always" || before.Active) {
			return before, true, nil
		}
		var lost *slotLostError
		switch {
		case err == nil: // begins anew
		case s.ReadsAnew() && errors.As(err, &lost):
			after, compares := before.AfterLostLog(&s.Options)
			if p.gap = !compares; compares {
				p.Stored = after
			}
			tc.Logger.Warn("the server no longer has the log at the stored offset; the connector creates a new slot",
				"new_snapshot", !compares, "err", err)
			if info.slot != nil {
				if err := c.execAtSlot(ctx, "SELECT pg_drop_replication_slot("+quoteText(s.slot)+")"); err != nil {
					return nil, false, fmt.Errorf("cannot drop the lost slot %s: %w", s.slot, err)
				}
				info.slot = nil
			}
		default:
			return nil, false, err
		}
		if p.gap {
			p.Stale, p.Events = before.Stale, before.Events.Doubted()
		} else if p.Events == nil {
			p.Stale, p.Events = before.Stale, before.Events.Anew()
		}
		for name, r := range before.Requests {
			if r.Expected { // it still can't be read
				p.Requests[name] = r
			}
		}
	}
	if info.slot != nil {
		if info.slot.active && info.slot.confirmed == 0 {
			return nil, false, connectors.Retriable(fmt.Errorf("an earlier connection (process %[2]s) still creates slot %[1]s; the server waits until older transactions have ended", s.slot, info.slot.pid))
		}
		if err := s.lost(info.slot, nil); err != nil {
			return nil, false, err
		}
		p.at = info.slot.confirmed // a slot that somebody has made for this connector, or one that it made and died
		// The snapshot or the repair covers the slot's backlog, whose tables may be long gone.
		if s.Shape.Stream && (p.Active || p.Completed) {
			if p.at, err = c.logEnd(ctx); err == nil {
				err = settled(ctx, c, tc.Moved)
			}
		}
		return p, false, err
	}
	p.at, err = t.makeSlot(ctx, s, c, info, tc.TaskContext)
	return p, false, err
}

// plan has the initial snapshot read what is published.
func (s *stream) plan(info *serverInfo) {
	tables := map[tableID]snapshot.Listed{}
	for id := range s.published {
		tables[id] = snapshot.Listed{}
	}
	s.oids = map[tableID]uint32{}
	for _, t := range info.tables {
		if s.published[t.id] {
			s.oids[t.id] = t.oid
			tables[t.id] = snapshot.Listed{Rows: t.rows, Keyless: !t.key && t.identity != "i"}
		}
	}
	s.snap.Plan(tables)
}

// Committed lets the server go of the log up to the last transaction that is durable whole (I2).
func (t *source) Committed(_ context.Context, offset connectors.Offset) error {
	at, ok, err := number(offset.Position, "lsn_commit")
	if err != nil || !ok {
		return err
	}
	if t.stream != nil {
		storeMax(&t.stream.durable, at)
		t.stream.stored.Store(&offset.Position)
	}
	if t.read != nil && cdc.AllRead(offset.Position) {
		select {
		case t.read <- lsn(at):
		default:
		}
	}
	return nil
}

// Signal implements connectors.Signaler.
func (t *source) Signal(ctx context.Context, kind, data string) error {
	if t.Complete() {
		return cdc.ErrComplete
	}
	return t.stream.snap.Signal(ctx, kind, data)
}

// Backlog implements connectors.Backlogger.
func (t *source) Backlog(ctx context.Context) (bool, error) {
	if t.Complete() || t.stream == nil {
		return false, nil
	}
	return cdc.StandsStill(ctx, t.stream.place, func(ctx context.Context) (lsn, error) {
		if err := t.stream.snap.Do(ctx, func() {
			if r := t.stream.recv; r != nil {
				r.tell(true)
			}
		}); err != nil {
			return 0, err
		}
		return t.stream.probes.end.Get(ctx, t.stream.probes.readEnd)
	})
}

// LogBacklog returns the bytes of log after an offset, also those of other databases.
func (t *source) LogBacklog(ctx context.Context, offset connectors.Offset) (int64, error) {
	at, ok, err := number(offset.Position, "lsn_commit")
	if err != nil || !ok || t.Complete() || t.stream == nil {
		return 0, err
	}
	end, err := t.stream.probes.readEnd(ctx)
	return int64(max(uint64(end), at) - at), err
}
