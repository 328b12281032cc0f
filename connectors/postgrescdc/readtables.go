package postgrescdc

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/internal/network/backoff"
)

// InTxn implements snapshot.Log, as those below do.
func (s *stream) InTxn() bool { return s.inTxn }

// Reached is the end of the last transaction that was delivered whole, or a place behind it with nothing in between.
func (s *stream) Reached() lsn { return s.at }

// Epoch grows with each change of a table's shape.
func (s *stream) Epoch(id tableID) uint64 { return s.epochs[id] }

// Named reads what tableID's String has written.
func (s *stream) Named(name string) tableID { return parseTableID(name) }

// Captured lists the captured tables of the publication.
func (s *stream) Captured() iter.Seq[tableID] { return maps.Keys(s.published) }

// Send hands on a batch of a snapshot.
func (s *stream) Send(ctx context.Context, b *cdc.Batch) error {
	s.last = s.at
	p := s.position()
	return s.send(ctx, b, &p, false)
}

// snapshotConn is a connection that reads tables for a snapshot.
type snapshotConn struct {
	*conn
	s *stream
	// standby is the connection of chunkConn, or nil.
	standby *conn
	// frozen means that Freeze has begun the transaction of the next Rows.
	frozen bool
	// defines means that Table also reads definitions.
	defines bool
	loaded  map[tableID]*lookedUp
}

var _ snapshot.Conn[tableID, lsn, *reader] = (*snapshotConn)(nil)

func (s *stream) snapshotConn(ctx context.Context) (snapshot.Conn[tableID, lsn, *reader], error) {
	c, err := s.set.dial(ctx)
	if err != nil {
		return nil, err
	}
	return &snapshotConn{conn: c, s: s, defines: s.set.TableEvents}, nil
}

// Close implements snapshot.Conn.
func (c *snapshotConn) Close() {
	c.close()
	c.standby.close()
}

// timedVisibility is a visibility with the time of its query.
type timedVisibility struct {
	*visibility
	time time.Time
}

// Emitted lists the position, and the emitted transactions that no reader has seen lately.
func (s *stream) Emitted() string {
	out, seen := strconv.AppendUint(nil, uint64(s.at), 10), s.visible.Load()
	fresh := seen != nil && time.Since(seen.time) < time.Minute // later, transaction IDs may have wrapped
	for i, xid := range s.recent {
		if !fresh || !seen.sees(s.recent[i:i+1]) {
			out = strconv.AppendUint(append(out, ' '), uint64(xid), 10)
		}
	}
	return string(out)
}

// See implements snapshot.Conn.
func (c *snapshotConn) See(ctx context.Context, emitted string) (lsn, error) {
	position, list, _ := strings.Cut(emitted, " ")
	var xids []uint32
	for xid := range strings.FieldsSeq(list) {
		xids = append(xids, uint32(atoi(xid)))
	}
	at, err := strconv.ParseUint(position, 10, 64)
	for err == nil && len(xids) > 0 {
		began := time.Now()
		row, err := c.one(ctx, "SELECT txid_current_snapshot()")
		if err != nil {
			return 0, err
		}
		snap, err := parseVisibility(row[0])
		if err != nil {
			return 0, err
		}
		if c.s.visible.Store(&timedVisibility{snap, began}); snap.sees(xids) {
			break
		}
		if err := backoff.Sleep(ctx, 2*time.Millisecond); err != nil {
			return 0, err
		}
	}
	return lsn(at), err
}

// help runs a task after the first one, which has no slot and only reads chunks.
func (t *source) help(ctx context.Context, tc connectors.SourceContext, s *settings) error {
	s.Shape.WarnTo(tc.Logger)
	st := &stream{set: s, log: tc.Logger, schema: &schema{set: s, envelope: s.EnvelopeOf(s.Envelope.Connector, 0)}}
	h := &snapshot.Helper[tableID, lsn, *reader]{
		Options: &s.Options, Dial: st.snapshotConn, Named: parseTableID, Literal: literal,
	}
	return h.Start(ctx, &t.Task, tc)
}

// Freeze implements snapshot.Conn: a slot that ends with its connection has a snapshot of the database at its place.
func (c *snapshotConn) Freeze(ctx context.Context, r *reader) (lsn, error) {
	if r.isNew {
		if err := c.beginFirstRead(ctx, r); err != nil {
			return 0, err
		}
	}
	repl, err := c.s.set.dialReplication(ctx)
	if err != nil {
		return 0, err
	}
	defer repl.close()
	check, shown := checkWaiting+" "+r.id.String(), make(chan struct{})
	timer := time.AfterFunc(waitShownAfter, func() {
		defer close(shown)
		subject := "The snapshot of table " + r.id.String() + ", which is new or has no key,"
		c.s.findings(check, waitFinding(r.id.String(), subject))
	})
	defer func() {
		if !timer.Stop() {
			<-shown
			c.s.findings(check)
		}
	}()
	at, name, err := repl.createSlot(ctx, temporarySlot(c.s.set.slot), "TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT")
	if err != nil {
		return 0, err
	}
	for _, sql := range []string{beginFrozen, "SET TRANSACTION SNAPSHOT " + quoteText(name)} {
		if err := c.exec(ctx, sql); err != nil {
			return 0, err
		}
	}
	c.frozen = true
	return at, nil
}

// Rows implements snapshot.Conn.
func (c *snapshotConn) Rows(ctx context.Context, r *reader, sp snapshot.Span, at lsn, next func() (*cdc.Batch, error)) (last []string, err error) {
	from := c.conn
	switch {
	case r.polled:
		err = c.beginPolled(ctx, r)
	case c.frozen: // only now: the stream may have taken long to reach the snapshot
		if err = c.checkFrozen(ctx, r); err == nil && r.isNew {
			err = c.noteFirstRead(ctx, r)
		}
	default:
		if from, err = c.chunkConn(ctx); err == nil {
			err = from.lock(ctx, r, beginChunk+";")
		}
	}
	if err != nil {
		return nil, err
	}
	c.frozen = false
	src := readAt(at)
	src.Incremental = sp.OnDemand
	each := func(vals [][]byte, bound func([][]byte) []string) error {
		b, err := next()
		if err != nil {
			return err
		}
		if err := r.row(vals[:len(r.columns)], b, &src); err != nil {
			return err
		}
		if last = nil; sp.MayEnd(b) {
			last = bound(vals)
		}
		return nil
	}
	if r.heaps != nil {
		err = from.storedRows(ctx, r, &sp, each)
	} else {
		keyOf := r.keyOf
		sql := r.sel + r.where(&sp) + r.orderBy() + "; COMMIT"
		err = from.stream(ctx, sql, func(vals [][]byte) error { return each(vals, keyOf) })
	}
	return last, changed(err)
}

// End implements snapshot.Conn.
func (c *snapshotConn) End(ctx context.Context) (lsn, error) { return c.logEnd(ctx) }

// Create implements snapshot.Conn: the log has no schema changes, and so there is nothing to begin them with.
func (c *snapshotConn) Create(context.Context, *reader, lsn, *cdc.Batch) error { return nil }

// Bound implements snapshot.Conn. A bound of a changed table does no harm, because Rows checks the table.
func (c *snapshotConn) Bound(ctx context.Context, r *reader, sp snapshot.Span, rows int) ([]string, error) {
	from, err := c.chunkConn(ctx)
	if err != nil {
		return nil, err
	}
	if r.heaps != nil {
		return from.storedBound(ctx, r, &sp, rows)
	}
	var out []string
	sql := beginChunk + ";" + r.shape.keys.setPath + r.keySel + r.where(&sp) + r.orderBy() +
		" LIMIT 1 OFFSET " + strconv.Itoa(rows-1) + "; COMMIT"
	err = from.stream(ctx, sql, func(vals [][]byte) error {
		for _, v := range vals {
			out = append(out, literalOf(v))
		}
		return nil
	})
	if isOutdated(changed(err)) && errors.Is(from.lock(ctx, r, "ROLLBACK;"), snapshot.ErrOutdated) {
		return nil, snapshot.ErrOutdated
	}
	return out, changed(err)
}

// changed makes snapshot.ErrChanged of what a statement says when its table was altered or dropped since it was prepared.
func changed(err error) error {
	switch stateOf(err) {
	case stateNoTable, stateNoSchema, stateNoColumn, stateDatatype:
		return fmt.Errorf("%w: %w", snapshot.ErrChanged, err)
	}
	return err
}
