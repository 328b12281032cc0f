package mysqlcdc

import (
	"context"
	"fmt"

	"github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/millrace/millrace/connectors/internal/cdc"
)

// handle applies one binlog event to the stream. A compressed transaction is one event that contains others.
func (s *stream) handle(ctx context.Context, e *replication.BinlogEvent) error {
	if e.Event == opaquePayload {
		if s.foreign { // a count from outside says nothing of what is inside
			s.skipping, s.foreign = false, false
		}
		err := s.unpack.each(s.parser, e, func(inner *replication.BinlogEvent) error {
			err := s.event1(ctx, inner, true)
			if !s.inTxn { // the payload's last event: only now the position may pass the payload
				s.advance(e.Header)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("cannot read the compressed transaction at %s: %w", s.read, err)
		}
		s.advance(e.Header)
		return s.snap.Emit(ctx)
	}
	if err := s.event1(ctx, e, false); err != nil {
		return err
	}
	s.tally(e)
	return nil
}

// tally counts the events of the open transaction as Debezium does: every event after its begin.
func (s *stream) tally(e *replication.BinlogEvent) {
	switch e.Event.(type) {
	case *replication.HeartbeatEvent:
		return
	case *replication.MariadbAnnotateRowsEvent: // it has them sent only when it passes them on
		if !s.set.query {
			return
		}
	}
	if s.inTxn && s.explicit {
		s.seen++
	}
}

// ownCount finds out, before each event that is counted, how many of them Debezium's count stands for.
func (s *stream) ownCount() {
	switch {
	case !s.foreign, !s.explicit: // a statement of its own is not what was delivered in part
	case s.seen < s.skipSeen:
		s.skipEvent = s.event + 1
	default:
		if s.seen > s.skipSeen { // it was between two: no row of this one was delivered
			s.skipRow = 0
		}
		s.skipSeen, s.skipTxn, s.foreign, s.takenOver = s.seen, s.txnGTID, false, true
	}
}

func (s *stream) begin(e *replication.BinlogEvent) error {
	if s.inTxn && s.delivered {
		return fmt.Errorf("a transaction starts at %s inside another one whose rows Millrace has delivered", s.read)
	}
	s.inTxn, s.explicit, s.xa, s.delivered = true, false, false, false
	s.event, s.row, s.seen, s.txnGTID, s.addGTID, s.phase = 0, 0, 0, "", nil, alterWhole
	s.txnStart = s.read
	if h := e.Header; h.LogPos != 0 && h.Flags&replication.LOG_EVENT_ARTIFICIAL_F == 0 {
		// MariaDB passes over what a GTID position has, and does not tell how far.
		s.txnStart.pos = max(s.read.pos, wide(s.read.pos, h.LogPos)-uint64(h.EventSize))
	}
	s.serverID, s.commitSec = e.Header.ServerID, int64(e.Header.Timestamp)
	s.thread, s.timeUS, s.stmt, s.unwritten = 0, 0, "", ""
	s.txn.Reset()
	s.undo.reset()
	return nil
}

// commit ends the transaction. The offset moves past it only now (I2).
func (s *stream) commit() {
	if s.skipping && (s.skipTxn == "" || s.skipTxn == s.txnGTID) && (s.explicit || !s.foreign) {
		s.skipping, s.foreign, s.takenOver = false, false, false
	}
	if s.addGTID != nil && s.gtids != nil {
		s.addGTID()
		s.gtids.text = ""
	}
	s.txn.End(s.batch, s.txnTime())
	s.inTxn, s.explicit, s.xa, s.delivered, s.addGTID = false, false, false, false, nil
	s.event, s.row, s.seen = 0, 0, 0
	s.undo.reset()
	clear(s.maps)
}

// event1 processes an event by its type. An inner event is part of a compressed transaction and has no position.
func (s *stream) event1(ctx context.Context, e *replication.BinlogEvent, inner bool) error {
	h := e.Header
	move := func() {
		if !inner {
			s.advance(h)
		}
	}
	if h.Timestamp > 0 {
		s.sec = int64(h.Timestamp)
	}
	switch ev := e.Event.(type) {
	case *replication.RowsEvent:
		if err := s.rows(ctx, e); err != nil {
			return err
		}
		move()
	case *replication.TableMapEvent:
		if err := s.tableMap(ctx, e); err != nil {
			return err
		}
		move()
	case *replication.GTIDEvent:
		if err := s.gtid(e, ev); err != nil {
			return err
		}
		move()
	case *replication.GtidTaggedLogEvent:
		if err := s.gtid(e, &ev.GTIDEvent); err != nil {
			return err
		}
		move()
	case *replication.MariadbGTIDEvent:
		if err := s.begin(e); err != nil {
			return err
		}
		s.explicit, s.phase = !ev.IsStandalone(), alterPhaseOf(e.RawData)
		if s.xa = ev.Flags&mariadbPreparedXA != 0; s.xa {
			s.xid, s.xaRows = "", false
		}
		if s.explicit && !s.xa && ev.Flags&mariadbCompletedXA == 0 {
			defer s.beginTxn() // once its GTID is known
		}
		gtid := ev.GTID
		s.txnGTID = gtid.String()
		s.addGTID = func() { // replaces the domain's last one: the sequence may go back where strict mode is off
			s.gtids.set.(*mysql.MariadbGTIDSet).Sets[gtid.DomainID] = &gtid
		}
		move()
	case *replication.QueryEvent:
		if err := s.query(ctx, e, ev, move); err != nil {
			return err
		}
		if !s.inTxn {
			return s.snap.Emit(ctx)
		}
	case *replication.XIDEvent:
		move()
		s.commit()
		if !inner {
			return s.snap.Emit(ctx)
		}
	case *replication.RotateEvent:
		if name := string(ev.NextLogName); name != s.read.file || h.LogPos != 0 {
			if s.inTxn && !s.delivered {
				s.inTxn = false
			}
			s.read = logPos{name, ev.Position}
			if s.read.Compare(s.reached) > 0 && (h.LogPos != 0 || s.gtids == nil) {
				s.reached = s.read
			}
		}
		clear(s.maps)
		return s.snap.Emit(ctx)
	case *replication.FormatDescriptionEvent:
		if err := s.format(e); err != nil {
			return err
		}
		s.noteFile(h)
		if ev.CreateTimestamp != 0 && s.inTxn {
			if s.delivered {
				return fmt.Errorf(
					"the server stopped at %s in the middle of a transaction whose rows Millrace has delivered",
					s.read,
				)
			}
			s.inTxn = false
		}
		move()
	case *replication.HeartbeatEvent:
		at := logPos{ev.Filename, ev.Offset}
		if ev.Version == 1 { // the place is in the header, in 32 bits
			if at.pos = uint64(h.LogPos); at.file == s.read.file {
				at.pos = wide(s.read.pos, h.LogPos)
			}
		}
		// After a start by GTID, read lags behind reached: the server skips the events in between.
		if at.file != "" && at.pos > 0 && !s.inTxn && at.Compare(s.reached) >= 0 {
			s.read, s.reached = at, at
		}
		return s.snap.Emit(ctx)
	case *replication.RowsQueryEvent:
		s.statementText(ev.Query)
		move()
	case *replication.MariadbAnnotateRowsEvent:
		s.statementText(ev.Query)
		move()
	case *replication.PreviousGTIDsEvent, *replication.MariadbGTIDListEvent:
		if err := s.adopt(ctx, e); err != nil {
			return err
		}
		move()
	case *replication.MariadbBinlogCheckPointEvent, *replication.IntVarEvent:
		move()
	case *replication.BeginLoadQueryEvent, *replication.ExecuteLoadQueryEvent:
		return s.notRows("LOAD DATA")
	default:
		return s.generic(ctx, e, move)
	}
	return nil
}

// format takes over how the events of a log are written.
func (s *stream) format(e *replication.BinlogEvent) error {
	s.parser = newParser(s.server.flavor)
	if _, err := parseWhole(s.parser, e.RawData); err != nil {
		return fmt.Errorf("cannot parse format description: %w", err)
	}
	clear(s.maps)
	return nil
}

// Flags of MariaDB's GTID events.
const (
	mariadbPreparedXA  = 64
	mariadbCompletedXA = 128
)

// statementText notes the statement that the row events to come belong to.
func (s *stream) statementText(text []byte) {
	if s.set.query {
		s.stmt = string(text)
	}
	if s.set.statements {
		s.unwritten = string(text)
	}
}

func (s *stream) generic(ctx context.Context, e *replication.BinlogEvent, move func()) error {
	switch t := e.Header.EventType; t {
	case replication.STOP_EVENT, replication.RAND_EVENT, replication.USER_VAR_EVENT, replication.TRANSACTION_CONTEXT_EVENT,
		replication.VIEW_CHANGE_EVENT, replication.IGNORABLE_EVENT, replication.MARIADB_START_ENCRYPTION_EVENT:
		move()
		return nil
	case replication.XA_PREPARE_LOG_EVENT:
		if err := s.prepared(ctx, e); err != nil {
			return err
		}
		move()
		s.commit()
		return s.snap.Emit(ctx)
	case replication.INCIDENT_EVENT:
		return cdc.PositionLost(fmt.Errorf(
			"the server logged an incident at %s: changes may be missing from its binlog",
			s.read,
		))
	default:
		if e.Header.Flags&replication.LOG_EVENT_IGNORABLE_F != 0 {
			move()
			return nil
		}
		return fmt.Errorf(
			"binlog event of type %d (%s) at %s is not supported, and skipping it could lose changes",
			t,
			t,
			s.read,
		)
	}
}

func (s *stream) notRows(verb string) error {
	return cdc.PositionLost(fmt.Errorf(
		"the server logged %s as a statement at %s, without its rows: set binlog_format=ROW for all sessions (SET GLOBAL "+
			"binlog_format='ROW')",
		verb,
		s.read,
	))
}
