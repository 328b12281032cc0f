package mysqlcdc

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
	"github.com/google/uuid"

	"github.com/millrace/millrace/connectors/record"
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
	id, err := uuid.FromBytes(ev.SID)
	if err != nil {
		return fmt.Errorf("cannot parse GTID at %s: %w", s.read, err)
	}
	tag := ev.Tag.String()
	if tag != "" {
		s.txnGTID = fmt.Sprintf("%s:%s:%d", id, tag, ev.GNO)
	} else {
		s.txnGTID = fmt.Sprintf("%s:%d", id, ev.GNO)
	}
	gno, t := ev.GNO, ev.Tag
	s.addGTID = func() { s.gtids.set.(*mysql.MysqlGTIDSet).AddGTIDWithTag(id, t, gno) }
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
		changes, perr := s.schema.change(&q)
		if perr != nil {
			s.log.Debug("the connector cannot parse a statement, and reads the table definitions again", "statement", head(ev.Query), "err", perr)
		}
		s.noteChanges(changes, perr == nil)
		s.ownCount()
		// A DDL statement counts as one row event, so that a restart neither repeats nor forgets its record (I3).
		if s.count() {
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

// noteChanges makes chunks that are being read begin anew where a DDL statement has changed their table, and has tables read that come
// into the filter by a new name.
func (s *stream) noteChanges(changes []tableChange, known bool) {
	if !known {
		s.epoch++
		return
	}
	gone := map[tableID]bool{}
	for _, c := range changes {
		s.epochs[c.id]++
		if c.unlogged != "" && s.set.filter.table(c.id) {
			s.log.Warn("a statement has changed rows, but the binlog has no events for these rows; the topic no longer matches the table", "table", c.id, "statement", c.unlogged)
			if c.gains {
				s.snap.Ask(c.id, "")
			}
		}
		s.noteColumns(&c)
		if c.old == (tableID{}) {
			continue
		}
		s.epochs[c.old]++
		gone[c.old] = true
		switch {
		case !s.set.filter.table(c.id):
		case gone[c.id]: // the one that had the name was renamed in the same statement
			if copied(c.old.name, c.id.name) {
				s.noteCopy(&c)
				continue
			}
			s.log.Warn("a renamed table has replaced a captured table; consumers of the topic keep rows that only the old table had", "table", c.id, "was", c.old, "read", s.set.ReadsNew())
			if s.set.ReadsNew() {
				s.snap.Anew(c.id)
			}
		case s.set.filter.table(c.old):
			s.snap.Moved(c.old, c.id)
			if s.set.ReadsNew() && !setAside(c.old.name, c.id.name) {
				s.log.Info("a table has another name, and so another topic; the connector reads its rows", "table", c.id, "was", c.old)
				s.snap.Ask(c.id, "")
			}
		case s.set.ReadsNew():
			s.log.Info("a renamed table now matches the config; the connector reads its rows", "table", c.id, "was", c.old)
			s.snap.Ask(c.id, "")
		}
	}
}

// noteColumns has a table read again where columns have got other names, or values that the server has computed: the
// log has no change of its rows, so copies would have nothing under a new name, and another column's values under one
// that was in use before.
func (s *stream) noteColumns(c *tableChange) {
	unfilled := slices.DeleteFunc(slices.Clone(c.unfilled), func(name string) bool {
		return !s.set.filter.Column(c.id.db, c.id.name, name)
	})
	columns := slices.Concat(c.renamed, c.reused, unfilled)
	if len(columns) == 0 || !s.set.filter.table(c.id) {
		return
	}
	slices.Sort(columns)
	s.log.Warn("columns were renamed or computed; copies lack their values until the connector has read the table again",
		"table", c.id, "columns", slices.Compact(columns), "read", s.set.ReadsNew())
	if s.set.ReadsNew() {
		s.snap.Anew(c.id)
	}
}

// noteCopy looks at the columns of a copy that takes its table's place. The log does not say how the tool has filled
// it: where columns have come, copies get their defaults; where others have gone, too, the new ones may hold their
// values.
func (s *stream) noteCopy(c *tableChange) {
	now, err := s.schema.lookup(c.id)
	if err != nil || now == nil || c.before == nil { // it is looked up again when it is needed
		return
	}
	now.keepAdded(c.before)
	var come, gone []string
	change := tableChange{id: c.id}
	for i := range now.columns {
		if col := &now.columns[i]; c.before.index(col.Name) < 0 {
			come, col.Added = append(come, col.Name), true
			if computed(*col) {
				change.unfilled = append(change.unfilled, col.Name)
			}
		}
	}
	for i := range c.before.columns {
		if name := c.before.columns[i].Name; now.index(name) < 0 {
			gone = append(gone, name)
		}
	}
	if len(gone) > 0 {
		change.renamed = come
	}
	s.noteColumns(&change)
}

// setAside reports whether an online schema change has put a table out of its copy's way: gh-ost as _t_del,
// pt-online-schema-change as _t_old.
func setAside(from, to string) bool {
	to, made := strings.CutPrefix(to, "_")
	from, to = strings.TrimLeft(from, "_"), strings.TrimLeft(to, "_")
	return made && (to == from+"_del" || to == from+"_old" || strings.HasPrefix(to, from+"_") &&
		strings.HasSuffix(to, "_del"))
}

// copied reports whether a table that takes another's place is its copy, made by an online schema change: gh-ost's _t_gho, pt-online-schema-change's _t_new.
func copied(from, to string) bool {
	from, made := strings.CutPrefix(from, "_")
	from, to = strings.TrimLeft(from, "_"), strings.TrimLeft(to, "_")
	return made && (from == to+"_gho" || from == to+"_new")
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
	if q.ddlType == "TRUNCATE" && id.name != "" && !s.set.SkipTruncate {
		t := &record.Table{Database: id.db, Name: id.name, Envelope: s.schema.envelope}
		s.batch.Add(s.set.Shape.Topic(s.set.Prefix, id.db, id.name), t, record.OpTruncate, nil, nil, &src)
		s.delivered = true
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
