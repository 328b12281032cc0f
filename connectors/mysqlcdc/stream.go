package mysqlcdc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime/debug"
	"strconv"
	"sync"
	"time"

	"github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/network/backoff"
)

const batchBytes = 4 << 20

// stream follows the binlog and makes batches of it. Its fields are owned by the goroutine of run; others send it
// functions through do.
type stream struct {
	set    *settings
	server *serverInfo
	log    *slog.Logger
	report func(map[string]string)
	// changed is TaskContext.SchemaChanged.
	changed func(table, change string)
	out     cdc.Outbox
	schema  *schema
	shapes  *shapes
	// isRewound is set by checkLogEnd, and ends the present connection.
	isRewound bool
	// setFindings is TaskContext.SetFindings. Any goroutine may call it.
	setFindings func(check string, findings ...connectors.Finding)
	watch       *watcher
	tracker     tableTracker

	// Where we are. read is the end of the last event, reached the furthest place of this server's log seen.
	read, reached logPos
	file          logFile // the newest of this server
	gtids         *gtidSet
	sec           int64
	inTxn         bool
	ends          cdc.Ends
	explicit      bool // a BEGIN was seen: DDL does not end the transaction
	xa            bool
	xid           string // of the XA transaction in progress
	xaRows        bool   // it has rows of captured tables
	txnStart      logPos
	txnGTID       string
	phase         alterPhase // of the transaction in progress
	addGTID       func()     // adds the transaction in progress to gtids
	event, row    int64      // what of the transaction was delivered
	seen          int64      // events of the transaction that were handled whole, as Debezium counts them
	delivered     bool       // a row of the transaction in progress was emitted
	undo          undoLog
	children      childWriter
	cascadeGuard  cascadeGuard
	cascadeMarks  *snapshot.CascadeMarks[tableID]
	// What of the first transaction was delivered before the restart.
	skipEvent, skipRow int64
	skipTxn            string
	skipping           bool
	skipSeen           int64
	foreign            bool // skipSeen alone tells it: skipEvent is still being found
	takenOver          bool // skipRow is Debezium's, so its last row may be incomplete; see cdc.Options.Splits

	serverID uint32
	batch    *cdc.Batch
	sent     string // the last position handed on, to tell if there is news
	maps     map[uint64]*shape
	lostOnce bool                      // a connection was lost before
	parser   *replication.BinlogParser // reads table maps that are new, and the events of compressed transactions
	unpack   payload
	snap     *snapshot.Snapshot[tableID, logPos, *reader]
	txn      cdc.TxnCount[tableID]
	thread   uint32            // of the transaction in progress
	timeUS   int64             // its commit time; 0: the log has seconds only
	xas      map[string]logPos // where prepared XA transactions begin; those without captured rows are nowhere
	stmt     string            // the statement that the row events belong to
	// unwritten is the same, until it has become a message of its own.
	unwritten string
	// commitSec is the time of the transaction's first event, which the server writes at the commit.
	commitSec int64
}

// place returns the end of what was read.
func (s *stream) place(ctx context.Context) (p logPos, err error) {
	err = s.snap.Do(ctx, func() { p = s.read })
	return p, err
}

// restore sets the place to go on from.
func (s *stream) restore(p *position) error {
	s.read, s.sec = p.at, p.sec
	s.xas, s.reached, s.file = map[string]logPos{}, logPos{}, logFile{}
	if p.serverUUID == s.server.uuid { // places mean nothing on another one
		maps.Copy(s.xas, p.xa)
		s.reached, s.file = p.at, p.file
	}
	s.inTxn, s.explicit, s.xa, s.delivered = false, false, false, false
	s.event, s.row, s.seen = 0, 0, 0
	s.skipSeen, s.foreign = p.seen, p.foreign
	s.skipEvent, s.skipRow, s.skipTxn, s.skipping = p.event, p.row, p.txn, p.foreign || p.event > 0 || p.row > 0
	s.gtids = nil
	if s.server.gtid && (p.gtids != "" || p.at.file == "") {
		var err error
		if s.gtids, err = newGTIDSet(s.server.flavor, p.gtids); err != nil {
			return err
		}
	}
	return nil
}

// position is the place after what was put into the batch so far (I2): within a transaction, its start and how much of it.
func (s *stream) position() position {
	p := position{at: s.read, gtids: s.gtids.String(), serverID: s.serverID, sec: s.sec, serverUUID: s.server.uuid}
	if !s.inTxn && !s.skipping && s.reached.Compare(p.at) > 0 {
		p.at = s.reached // who goes on by GTIDs reads from the start of a file again, where nothing new is
	}
	if s.inTxn {
		p.at = s.txnStart
		p.event, p.row, p.txn, p.seen = s.event, s.row, s.txnGTID, s.seen
	}
	if s.skipping && (!s.inTxn || s.skipTxn == "" || s.skipTxn == s.txnGTID) {
		p.event, p.row, p.txn, p.seen, p.foreign = s.skipEvent, s.skipRow, s.skipTxn, s.skipSeen, s.foreign
	}
	p.Stored, p.workingCopies, p.dropped = s.snap.Describe(), s.schema.workingCopies, s.tracker.dropped
	p.toolCopies = s.tracker.toolCopies
	p.Captured, p.xa, p.rowEvent, p.file = s.set.filter.Text, s.xas, s.server.rowEvent, s.file
	return p
}

// sameServer checks after a lost connection that the address still leads to the same server: a position of another one
// means nothing. If it does not, the task starts over, with all of Open's checks.
func (s *stream) sameServer(ctx context.Context) error {
	c, err := s.set.dial(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	info, problems, err := s.set.inspect(ctx, c)
	if err != nil {
		return err
	}
	if len(problems) > 0 {
		return problems.Err()
	}
	if info.uuid != s.server.uuid {
		return errOtherServer
	}
	p := s.position()
	return s.set.checkNotRestored(ctx, c, info, &p)
}

// purged looks whether the next task finds the log gone, too: the server refuses to send it for other reasons as well, and those would not pass.
func (s *stream) purged(ctx context.Context) bool {
	c, err := s.set.dial(ctx)
	if err == nil {
		defer c.close()
		p := s.position()
		err = s.set.available(ctx, c, s.server, &p)
	}
	return err != nil
}

var errOtherServer = connectors.Retriable(errors.New("the server's address now leads to another server; the task restarts"))

// run follows the log until ctx ends or an error that does not pass.
func (s *stream) run(ctx context.Context) (err error) {
	defer s.unpack.close()
	s.children.s = s
	defer func() {
		if r := recover(); r != nil { // I9: what a damaged event does to a decoder must end this task only
			err = fmt.Errorf("binlog stream at %s: panic: %v\n%s", s.read, r, debug.Stack())
		}
	}()
	for attempt := 0; ; attempt++ {
		before := s.read
		var err error
		if attempt > 0 || s.lostOnce {
			err = s.sameServer(ctx)
		}
		if err == nil {
			err = s.follow(ctx)
		}
		s.lostOnce = true
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if s.read != before {
			attempt = 0
		}
		if errors.As(err, new(*unknownShapeError)) && s.set.ReadsAnew() { // the next task does, by this mark
			p := s.position()
			p.anew = true
			s.abandonContext()
			s.sent = ""
			if serr := s.send(ctx, s.batch, &p, true); serr != nil {
				return serr
			}
			return connectors.Retriable(err)
		}
		if errors.As(err, new(*purgedError)) && s.set.ReadsAnew() && s.purged(ctx) { // the next task does
			return connectors.Retriable(err)
		}
		if !connectors.IsRetriable(err) || attempt >= cdc.Reconnects || errors.Is(err, errOtherServer) {
			return err
		}
		s.log.Warn("lost the binlog connection; connecting again", "err", err, "attempt", attempt+1)
		if err := cdc.Backoff(ctx, attempt); err != nil {
			return err
		}
		p := s.position()
		if err := s.restore(&p); err != nil {
			return err
		}
	}
}

// follow is one connection's worth of run.
func (s *stream) follow(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	gtids := s.gtids
	if certain, err := s.caughtUp(ctx); err != nil {
		return err
	} else if certain {
		gtids = nil
	}
	d, err := s.set.startDump(ctx, s.server, s.read, gtids, dumpOptions{id: s.set.serverID})
	if err != nil {
		return err
	}
	s.maps, s.parser = map[uint64]*shape{}, nil
	q := newQueue(int64(s.set.QueueBytes))
	lost, ended := make(chan error, 1), make(chan struct{})
	go func() {
		defer close(ended)
		lost <- q.fill(ctx, d)
	}()
	var watch sync.WaitGroup
	watch.Go(func() { s.watchLogEnd(ctx) })
	defer watch.Wait()
	err = s.consume(ctx, q, lost)
	cancel() // ends the reader, if it has not ended by itself
	<-ended
	d.close()
	return err
}

// consume handles what comes until the connection is lost.
func (s *stream) consume(ctx context.Context, q *queue, lost <-chan error) error {
	tick := backoff.Tick(time.Second)
	defer s.children.close()
	lastFlush := time.Now()
	for {
		select {
		case e := <-q.events:
			// Later events wait for the next turn. Otherwise a backlog would stall the snapshot and the status.
			for waiting := len(q.events); ; waiting-- {
				err := s.handle(ctx, e)
				q.weight.Release(q.size(e))
				if err == nil && !s.inTxn && s.ends.Full(s.batch, s.set.BatchRows, batchBytes) {
					err = s.Flush(ctx, true)
				}
				if err != nil {
					if ferr := s.Flush(ctx, false); ferr != nil {
						return ferr
					}
					return err
				}
				if waiting == 0 {
					break
				}
				e = <-q.events
			}
			if len(q.events) == 0 && s.ends.Due(s.inTxn, len(s.batch.Records)) {
				if err := s.Flush(ctx, true); err != nil {
					return err
				}
				lastFlush = time.Now()
			}
		case f := <-s.snap.Calls:
			f()
			if s.isRewound {
				s.isRewound = false
				return errLogRewound
			}
			if err := s.snap.Emit(ctx); err != nil {
				return err
			}
		case <-tick:
			tick = backoff.Tick(time.Second)
			s.children.close()
			if s.report != nil {
				s.report(s.status())
			}
			if !s.inTxn && time.Since(lastFlush) >= s.set.Heartbeat {
				lastFlush = time.Now()
				if err := s.beat(ctx); err != nil {
					return err
				}
				if err := s.Flush(ctx, true); err != nil {
					return err
				}
			}
		case err := <-lost:
			// What was read before the connection went is still good.
			for len(q.events) > 0 {
				if err := s.handle(ctx, <-q.events); err != nil {
					return err
				}
			}
			if ferr := s.Flush(ctx, false); ferr != nil {
				return ferr
			}
			return fmt.Errorf("at %s: %w", s.read, err)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// flush hands the batch on. Without records it does so only when asked to and when the position is new.
func (s *stream) Flush(ctx context.Context, idle bool) error {
	if len(s.batch.Records) == 0 && !idle {
		return nil
	}
	p := s.position()
	return s.send(ctx, s.batch, &p, true)
}

// send hands a batch of records on, with the position after them.
func (s *stream) send(ctx context.Context, b *cdc.Batch, p *position, own bool) error {
	described, err := s.snap.Finish(ctx, b)
	if err != nil {
		return err
	}
	key := fmt.Sprint(p.at, p.file, p.gtids, p.event, p.row, p.Active, p.Completed, len(p.Requests))
	if len(b.Records) == 0 && key == s.sent && own && len(described)+len(b.State) == 0 {
		return s.out.Send(ctx)
	}
	s.sent = key
	within := s.ends.Within(s.inTxn, s.skipping)
	notes, err := s.shapes.write()
	if err != nil {
		return fmt.Errorf("cannot store the table definitions: %w", err)
	}
	p.shapes = s.shapes.versions()
	if own {
		s.batch = cdc.NewBatch()
	}
	batch := &connectors.Batch{
		Records: b.Records, Offset: connectors.Offset{Partition: s.set.Partition(), Position: p.encode()},
		Notes: append(notes, described...), Within: within, Release: b.Release, State: b.State, Durable: b.Durable,
	}
	return s.out.Send(ctx, batch)
}

// advance moves the position over an event: headers have 32 bits, files can be bigger.
func (s *stream) advance(h *replication.EventHeader) {
	if h.LogPos == 0 || h.Flags&replication.LOG_EVENT_ARTIFICIAL_F != 0 {
		return
	}
	s.read.pos = wide(s.read.pos, h.LogPos)
	if s.read.Compare(s.reached) > 0 {
		s.reached = s.read
	}
}

// wide is the position, not far from near, whose low 32 bits are known.
func wide(near uint64, low uint32) uint64 {
	pos := near&^(1<<32-1) | uint64(low)
	if pos+1<<31 < near {
		pos += 1 << 32
	}
	return pos
}

// caughtUp asks whether there is anything in the log that was not read yet. Where nothing is, nothing comes either: a
// snapshot that waits for the stream to pass a place must not wait for a heartbeat. certain: the place where the stream
// goes on is that of its GTIDs. MySQL finds it by itself too, but reads the whole file for that, seconds for a large
// one.
func (s *stream) caughtUp(ctx context.Context) (certain bool, err error) {
	if s.snap == nil || s.gtids == nil || s.inTxn || s.skipping {
		return false, nil
	}
	c, err := s.set.dial(ctx)
	if err != nil {
		return false, err
	}
	defer c.close()
	at, executed, err := c.settledEnd(ctx, s.server)
	if err != nil {
		return false, err
	}
	set, err := newGTIDSet(s.server.flavor, executed)
	if err != nil {
		return false, err
	}
	startable := s.server.flavor == mysql.MySQLFlavor && at.pos < 1<<32
	if s.gtids.set.Contain(set.set) {
		if at.Compare(s.reached) > 0 {
			s.reached = at
		}
		if startable && at == s.reached {
			s.read = at
			return true, nil
		}
		return false, nil
	}
	if !startable || s.read != s.reached { // a place of another server's, or one that the GTIDs are ahead of
		return false, nil
	}
	next, err := c.one(ctx, fmt.Sprintf("SHOW BINLOG EVENTS IN %s FROM %d LIMIT 1", quoteText(s.read.file), s.read.pos))
	if err != nil && connectors.IsRetriable(err) {
		return false, err
	}
	return len(next) > 5 && s.gtids.continues(next[5]), nil // whatever else the server says, it finds the GTIDs
}

func (s *stream) source(e *replication.BinlogEvent, row int32) record.Source {
	pos := s.read.pos
	src := record.Source{
		TimeMS: int64(e.Header.Timestamp) * 1000, TimeUS: s.timeUS, GTID: s.txnGTID, File: s.read.file, Pos: pos, Row: row,
		ServerID: e.Header.ServerID, Thread: s.thread, Query: s.stmt,
	}
	if s.set.Shape.Stream && s.inTxn { // a row event has the start of its statement, which Canal and Debezium write
		src.TimeMS, src.TxnID = cmp.Or(s.timeUS/1000, s.commitSec*1000, src.TimeMS), s.txnID()
	}
	return src
}

func (s *stream) status() map[string]string {
	out := map[string]string{"phase": "streaming", "file": s.read.file, "position": strconv.FormatUint(s.read.pos, 10)}
	if g := s.gtids.String(); g != "" {
		out["gtids"] = g
	}
	if s.sec > 0 {
		out["source_time"] = time.Unix(s.sec, 0).UTC().Format(time.RFC3339)
	}
	s.snap.Report(out)
	s.tracker.reportHelpers(out)
	s.set.Shape.ReportDamage(out)
	return out
}
