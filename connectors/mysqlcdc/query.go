package mysqlcdc

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"uuid"

	"github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
)

func (s *stream) gtid(e *replication.BinlogEvent, ev *replication.GTIDEvent) error {
	if err := s.begin(e); err != nil {
		return err
	}
	if s.timeUS = int64(ev.OriginalCommitTimestamp); s.timeUS == 0 {
		s.timeUS = int64(ev.ImmediateCommitTimestamp)
	}
	if e.Header.EventType == replication.ANONYMOUS_GTID_EVENT {
		s.gtids = nil // no set says that this one was read
		return nil
	}
	if len(ev.SID) != len(uuid.UUID{}) {
		return fmt.Errorf("cannot parse GTID at %s: the server's UUID has %d bytes", s.read, len(ev.SID))
	}
	id := uuid.UUID(ev.SID)
	tag := ev.Tag.String()
	if tag != "" {
		s.txnGTID = fmt.Sprintf("%s:%s:%d", id, tag, ev.GNO)
	} else {
		s.txnGTID = fmt.Sprintf("%s:%d", id, ev.GNO)
	}
	gno, t := ev.GNO, ev.Tag
	s.addGTID = func() { s.gtids.set.(*mysql.MysqlGTIDSet).AddGTIDWithTag([16]byte(id), t, gno) }
	return nil
}

// adopt takes over the GTIDs at the beginning of a log, where none are known yet: the connector has begun without. All that the log names there was read, by its place.
func (s *stream) adopt(ctx context.Context, e *replication.BinlogEvent) error {
	if s.gtids != nil || !s.server.gtid || s.inTxn || e.Header.Flags&replication.LOG_EVENT_ARTIFICIAL_F != 0 {
		return nil
	}
	var text string
	switch ev := e.Event.(type) {
	case *replication.MariadbGTIDListEvent:
		last := map[uint32]string{} // the list has a domain's newest behind its others
		for _, g := range ev.GTIDs {
			last[g.DomainID] = g.String()
		}
		text = strings.Join(slices.Collect(maps.Values(last)), ",")
	case *replication.PreviousGTIDsEvent:
		if text = ev.GTIDSets; text == "" {
			return nil
		}
		// Those that the server has not logged itself are none that it could send. It counts them as purged.
		c, err := s.set.dial(ctx)
		if err != nil {
			return err
		}
		defer c.close()
		row, err := c.one(ctx, "SELECT @@GLOBAL.gtid_purged")
		if err != nil {
			return err
		}
		text = strings.Trim(text+","+strings.Join(strings.Fields(row[0]), ""), ",")
	}
	if text == "" {
		return nil
	}
	var err error
	s.gtids, err = newGTIDSet(s.server.flavor, text)
	return err
}

func (s *stream) query(ctx context.Context, e *replication.BinlogEvent, ev *replication.QueryEvent, move func()) error {
	q := s.statement(ev)
	switch q.kind {
	case queryBegin, queryXAStart:
		if !s.inTxn {
			if err := s.begin(e); err != nil {
				return err
			}
		}
		s.explicit = true
		s.thread = ev.SlaveProxyID
		if s.xa = q.kind == queryXAStart; s.xa {
			s.xid, s.xaRows = q.xid, false
		} else {
			s.beginTxn()
		}
		move()
	case queryXACommit, queryXARollback:
		if !s.inTxn { // no GTID before it
			if err := s.begin(e); err != nil {
				return err
			}
		}
		if err := s.decided(ctx, &q); err != nil {
			return err
		}
		move()
		s.commit()
	case queryCommit:
		move()
		s.commit()
	case queryRollback:
		if err := s.rollBack(ctx, e, &q); err != nil {
			return err
		}
		move()
		if !q.partial {
			s.commit()
		}
	case querySavepoint:
		if s.xa && q.xid != "" { // MariaDB has no XA START
			s.xid = q.xid
		}
		if q.savepoint != "" {
			s.undo.setSavepoint(q.savepoint)
		}
		move()
	case queryDML:
		// The session's database says nothing of whose rows the statement changes.
		tables, err := (&history{lower: s.server.lowerNames}).written(&q)
		if err != nil && (s.set.filter.Space(string(ev.Schema)) || len(ev.Schema) == 0) || slices.ContainsFunc(tables, s.set.filter.table) {
			return s.notRows(q.verb)
		}
		move()
	default:
		own := !s.inTxn // no GTID before it
		if own {
			if err := s.begin(e); err != nil {
				return err
			}
		}
		if !s.phase.applies() {
			move()
			s.commit()
			return nil
		}
		if s.set.stopsAtUnlogged && q.verb == "ALTER" { // the earlier changes need not wait
			if err := s.Flush(ctx, false); err != nil {
				return err
			}
		}
		changes, perr := s.schema.change(&q)
		if err := s.stopAtUnlogged(changes); err != nil {
			return err
		}
		if perr != nil {
			s.log.Debug("the connector cannot parse a statement, and reads the table definitions again", "statement", head(ev.Query), "err", perr)
		}
		s.tracker.noteStatement(&q, changes, perr == nil)
		s.cascadeGuard.noteStatement(changes, perr == nil)
		s.ownCount()
		// A DDL statement counts as one row event, so that a restart neither repeats nor forgets its record (I3).
		if s.count() {
			s.announceStatement(&q, changes, perr == nil)
			if err := s.ddl(e, &q, changes, perr == nil); err != nil {
				return err
			}
		}
		s.event++
		s.row = 0
		move()
		if !s.explicit {
			s.commit()
		}
	}
	return nil
}

// count reports whether the next row event of the transaction was not delivered before the restart.
func (s *stream) count() bool {
	return !s.skipping || s.skipTxn != "" && s.skipTxn != s.txnGTID || s.event >= s.skipEvent
}

func (s *stream) ddl(e *replication.BinlogEvent, q *statement, parsed []tableChange, known bool) error {
	id, captured := q.captured(s.set.filter, s.server.lowerNames)
	if !captured {
		return nil
	}
	if s.changed != nil && q.ddlType != "" && q.ddlType != "TRUNCATE" {
		s.changed(id.String(), q.sql)
	}
	src := s.source(e, 0)
	if q.ddlType == "TRUNCATE" && id.name != "" && !slices.Contains(s.schema.workingCopies, id) {
		// Canal has one message for the statement. In the topic of DDL, the truncation serves as both.
		if truncation := s.truncate(id, &src); truncation != nil && s.writesDDLBeside(id) {
			truncation.SQL = q.sql
			return nil
		}
	}
	for _, id := range s.tracker.emptied {
		s.truncate(id, &src)
	}
	if s.set.schemaChanges && q.ddlType != "" && (q.ddlType != "TRUNCATE" || !s.set.debezium) {
		changes, err := s.followed(parsed)
		if !known {
			changes, err = s.tableChanges(id, q)
		}
		if err != nil {
			return err
		}
		addDDL(s.batch, s.set.Prefix, id, s.schema.envelope, q.sql, q.ddlType, changes, &src)
		s.delivered = true
	}
	return nil
}
