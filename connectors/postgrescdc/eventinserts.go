package postgrescdc

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// Copies get the rows of an unpublished table from its reloads, and would have a logged insert
// twice. So such an insert is marked for targets of events alone.

// routeChange emits the change from parseRow, for all targets or only for those of events.
func (s *stream) routeChange(ctx context.Context, kind byte) error {
	oid := s.row.relation
	sh := s.shapes[oid]
	switch {
	case sh == nil || !sh.feedsEvents || sh.contexts || sh.signals:
		return s.rowChange(ctx, kind)
	case s.known.isNew(oid): // its first read has the change
		if s.snap.MarksOmissions() {
			s.snap.MarkOmission(sh.id, s.txnID())
		}
		return nil
	case kind != 'I':
		s.noteOmitted(oid)
		return s.rowChange(ctx, kind)
	}
	isUnpublished := s.isUnpublished(oid)
	if !isUnpublished && !s.leavesOut(sh) {
		return s.rowChange(ctx, kind)
	}
	// A description from the log would tell the sinks that the table needs no load.
	if !s.snap.Knows(sh.id, sh.handle) && s.known.byOID[oid] == nil {
		s.emitted() // its load must see the transaction
		return nil
	}
	if err := s.describeRelation(ctx, oid); err != nil {
		return err
	}
	for {
		err := s.emitForEvents(oid)
		null, ok := errors.AsType[nullError](err)
		if !ok {
			return err
		}
		s.shapes[oid] = s.shapes[oid].nullable(null.column)
	}
}

// isUnpublished reports whether the first publication lacks a table that the log has shown.
func (s *stream) isUnpublished(oid uint32) bool {
	if s.subscribed == 0 {
		return false
	}
	sh, known := s.shapes[oid], s.known.byOID[oid]
	if known != nil && !slices.Contains(known.Via, viaPolls) { // it may have lost its key since the last survey
		return sh.keyless && sh.identity != 'f'
	}
	return known != nil || s.polls.tables()[oid] != nil
}

// emitForEvents emits the insert that parseRow has read.
func (s *stream) emitForEvents(oid uint32) error {
	sh := s.shapes[oid]
	if len(s.row.new) != len(sh.columns)-sh.computed {
		return fmt.Errorf("a row of table %s has %d values for %d columns", sh.id, len(s.row.new), len(sh.columns))
	}
	row, err := sh.decode(s.row.new, nil, false, s.batch)
	if err != nil || s.set.SkipCreate {
		return err
	}
	s.emitted()
	mark, isInRead := connectors.EventsOnlyPlain, s.isInRead(sh.id)
	if isInRead {
		mark = connectors.EventsOnlyRead
	}
	if !s.muted {
		s.countInsert(oid, row, isInRead)
	}
	src := s.source()
	s.placeInTxn(sh, &src)
	r := s.batch.Add(sh.topic, sh.table, record.OpCreate, nil, row, &src)
	r.Headers = []record.Header{record.TextHeader(connectors.EventsOnlyHeader, mark)}
	s.filler.lacking(s, sh, row, len(s.batch.Records)-1)
	return nil
}

// isInRead reports whether a read of a table that is due or running sees the present transaction.
func (s *stream) isInRead(id tableID) bool {
	a := s.audits[id]
	return s.snap.Reading(id) && (a == nil || a.visible == nil || a.visible.sees([]uint32{s.txn.xid}))
}

// routeTruncation emits a truncation of tables. That of an unpublished table passes although a
// reload is due, because targets of events do not get the reload.
func (s *stream) routeTruncation(m truncateMsg) error {
	var published []uint32
	for _, oid := range m.relations {
		switch sh := s.shapes[oid]; {
		case s.known.isNew(oid):
		case sh == nil || !sh.feedsEvents:
			published = append(published, oid)
		case !s.isUnpublished(oid):
			s.noteOmitted(oid)
			published = append(published, oid)
		case !s.muted && s.snap.EmptiedPolled(sh.id, sh.description(), s.txnID()):
			s.emitted()
			s.known.truncated(oid, s.txn.final)
			s.countTruncation(oid)
		}
	}
	return s.truncate(truncateMsg{relations: published})
}
