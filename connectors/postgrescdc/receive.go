package postgrescdc

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/network/backoff"
)

// receiver is one replication connection. What it reads waits in a mailbox, which is bounded by bytes (I8); what the server hears of the
// connector's progress is written on another goroutine, also while the mailbox is full: the server ends a connection that is silent.
type receiver struct {
	c    *conn
	max  int
	lost chan error // why it ended; has room for it

	mu  sync.Mutex // guards: buf
	buf []byte     // messages, each behind its length

	ready, room chan struct{} // have room for one: there is something in buf; buf was taken
	received    atomic.Uint64 // the furthest end of the log seen
	kick        chan bool     // has room for one: write a status now; true: and ask for an answer
	durable     *atomic.Uint64
	requested   atomic.Uint64 // the last position that the server asked to have confirmed
	full        atomic.Bool   // a message waits for room in the mailbox
}

// errPromoted ends a task whose server is another one since, be it by a failover: the places of offsets that are still under way are not that server's, so
// the next task goes on from the last one that was stored.
var errPromoted = connectors.Retriable(errors.New("the server was promoted or replaced; the task restarts from its stored offset"))

// receive opens a connection and asks for the log from a place on. Its goroutines end with ctx; wait returns when they have.
func (s *stream) receive(ctx context.Context, from lsn) (r *receiver, wait func(), err error) {
	c, err := s.set.slotServer().dialReplication(ctx)
	if err != nil {
		return nil, nil, err
	}
	if now, err := c.identify(ctx); err != nil || now != s.server {
		c.close()
		return nil, nil, cmp.Or(err, errPromoted)
	}
	start, err := c.startTime(ctx)
	if err != nil {
		c.close()
		return nil, nil, err
	}
	s.serverStart = start
	altered, err := s.set.makeFailover(ctx, c)
	if err != nil {
		c.close()
		return nil, nil, err
	}
	if altered {
		s.log.Info("made the slot a failover slot", "slot", s.set.slot)
		signal(s.wake)
	}
	slot := s.set.slot
	if s.set.copySlot {
		if slot, from, err = s.copySlot(ctx, c, from); err != nil {
			c.close()
			return nil, nil, err
		}
	}
	sql := fmt.Sprintf("START_REPLICATION SLOT %s LOGICAL %s (proto_version '1', publication_names %s%s)",
		quoteName(slot), from, quoteText(s.publicationNames()), s.set.messagesOption(c))
	if err := startCopy(ctx, c, sql); err != nil {
		c.close()
		return nil, nil, s.set.explain("start replication from slot "+s.set.slot, err)
	}
	r = &receiver{
		c: c, max: s.set.QueueBytes, lost: make(chan error, 1), ready: make(chan struct{}, 1),
		room: make(chan struct{}, 1), kick: make(chan bool, 1), durable: &s.durable,
	}
	r.received.Store(uint64(from))
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		cancel(r.read(ctx))
		r.lost <- context.Cause(ctx)
	})
	wg.Go(func() {
		cancel(r.awaitShutdown(ctx))
		r.c.abandon() // ends a read that waits
	})
	wg.Go(func() { r.report(ctx, s.set.status) })
	return r, func() {
		cancel(nil)
		wg.Wait()
		c.close()
	}, nil
}

// copySlot makes a copy of the slot that the server drops with the connection, and returns its name and the place to read from. That is the copy's own as long
// as nothing was read.
func (s *stream) copySlot(ctx context.Context, c *conn, from lsn) (name string, at lsn, err error) {
	name = temporarySlot(s.set.slot)
	row, err := c.one(ctx, fmt.Sprintf("SELECT lsn FROM pg_copy_logical_replication_slot(%s, %s, true)", quoteText(s.set.slot), quoteText(name)))
	if err != nil {
		return "", 0, s.set.explain("copy slot "+s.set.slot, err)
	}
	if at, err = parseLSN(row[0]); err != nil || at <= from {
		return name, from, err
	}
	if s.last > 0 || s.durable.Load() > 0 {
		return "", 0, &slotLostError{fmt.Errorf("slot %s has advanced to %s, but this copy has only read up to %s and "+
			"misses the changes in between", s.set.slot, at, from)}
	}
	s.at, s.begun = at, at
	return name, at, nil
}

// temporarySlot is a name for a slot that lasts as long as its connection.
func temporarySlot(slot string) string {
	return fmt.Sprintf("%.50s_%s", slot, strconv.FormatInt(time.Now().UnixNano()%1e9, 36))
}

// startCopy runs a statement that turns the connection into a stream.
func startCopy(ctx context.Context, c *conn, sql string) error {
	c.c.Frontend().SendQuery(&pgproto3.Query{String: sql})
	if err := c.c.Frontend().Flush(); err != nil {
		return err
	}
	for {
		msg, err := c.c.ReceiveMessage(ctx)
		if err != nil {
			return err
		}
		switch msg := msg.(type) {
		case *pgproto3.CopyBothResponse:
			return nil
		case *pgproto3.ErrorResponse:
			return pgconn.ErrorResponseToPgError(msg)
		case *pgproto3.ReadyForQuery:
			return errors.New("the server ended the replication before its first message")
		}
	}
}

const (
	lengthBytes = 4
	// maxMessage is more than the server's own limit for a row.
	maxMessage = 1<<30 + 1<<20
)

// read fills the mailbox until the connection is lost.
func (r *receiver) read(ctx context.Context) error {
	for {
		msg, err := r.c.c.Frontend().Receive() // waits until the connection is closed
		if err != nil {
			return r.c.set.explain("cannot read the log", err)
		}
		switch msg := msg.(type) {
		case *pgproto3.CopyData:
			if len(msg.Data) > maxMessage {
				return fmt.Errorf("the server sent a message with an invalid length of %d bytes", len(msg.Data))
			}
			r.noteRequest(msg.Data)
			if err := r.put(ctx, msg.Data); err != nil {
				return err
			}
		case *pgproto3.ErrorResponse:
			return r.c.set.explain("cannot read the log", pgconn.ErrorResponseToPgError(msg))
		case *pgproto3.NoticeResponse:
			if msg.Code == statePrerequisite && msg.Routine == "LoadPublications" { // PostgreSQL 18 leaves the changes out, where those before it fail
				return r.c.set.explain("cannot read the log",
					&pgconn.PgError{
						Code:    stateNotThere,
						Message: "publication " + quoteName(r.c.set.publication) + " does not exist at this position of the log",
					})
			}
		case *pgproto3.CopyDone:
			return connectors.Retriable(errors.New("cannot read the log: the server closed the connection"))
		}
	}
}

// put waits while the mailbox is full. One message always fits into an empty one.
func (r *receiver) put(ctx context.Context, data []byte) error {
	for {
		r.mu.Lock()
		fits := len(r.buf) == 0 || len(r.buf)+lengthBytes+len(data) <= r.max
		if fits {
			r.buf = binary.BigEndian.AppendUint32(r.buf, uint32(len(data)))
			r.buf = append(r.buf, data...)
		}
		r.mu.Unlock()
		if fits {
			signal(r.ready)
			return nil
		}
		r.full.Store(true)
		select {
		case <-r.room:
			r.full.Store(false)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// take returns all that has come, and gives spare to what comes next.
func (r *receiver) take(spare []byte) []byte {
	r.mu.Lock()
	out := r.buf
	if cap(spare) > 2*r.max { // a huge message's
		spare = nil
	}
	r.buf = spare[:0]
	r.mu.Unlock()
	signal(r.room)
	return out
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// tell has a status written soon; ask has the server answer it, which tells how far its log is.
func (r *receiver) tell(ask bool) {
	select {
	case r.kick <- ask:
	default:
	}
}

// report writes status until ctx ends. An error is the reader's to find: the connection is closed.
func (r *receiver) report(ctx context.Context, every time.Duration) {
	tick := backoff.Tick(every)
	for {
		var ask bool
		select {
		case ask = <-r.kick:
		case <-tick:
			tick = backoff.Tick(every)
			ask = true // a server that answers is alive
		case <-ctx.Done():
			return
		}
		if err := r.c.c.Frontend().SendUnbufferedEncodedCopyData(status(lsn(r.received.Load()), lsn(r.durable.Load()), ask)); err != nil {
			r.c.abandon()
			return
		}
	}
}

// status is a standby status update as a CopyData message. Flushed is what the server need not keep any longer (I2): 0 tells it nothing.
func status(received, flushed lsn, ask bool) []byte {
	b := make([]byte, 0, 39)
	b = append(b, 'd', 0, 0, 0, 38, 'r')
	b = binary.BigEndian.AppendUint64(b, uint64(max(received, flushed)))
	b = binary.BigEndian.AppendUint64(b, uint64(flushed))
	b = binary.BigEndian.AppendUint64(b, uint64(flushed))
	b = binary.BigEndian.AppendUint64(b, uint64(time.Now().UnixMicro()-pgEpoch))
	if ask {
		return append(b, 1)
	}
	return append(b, 0)
}

// each cuts what take returned into messages.
func each(buf []byte, f func(msg []byte) error) error {
	for len(buf) > 0 {
		n := int(binary.BigEndian.Uint32(buf))
		if err := f(buf[lengthBytes : lengthBytes+n]); err != nil {
			return err
		}
		buf = buf[lengthBytes+n:]
	}
	return nil
}
