package sqlsink

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// A table without a key is a multiset of rows. An update is a delete and an insert, and a delete removes one equal row.

const (
	// scansMax is the largest number of deletes that each search the table. More deletes share a scan.
	scansMax = 8
	// scanRows bounds the deletes that share a scan.
	scanRows = 20_000
)

func (s *streamReader) takeKeyless(ctx context.Context, p *pending, c *record.ChangeEvent, index int) error {
	if !s.following.Keyless {
		if err := s.changes.needsKey(c); err != nil {
			return tables.OfTable(p.t.Name, err)
		}
	}
	if c.Op == record.OpUpdate && c.Before == nil {
		return lacksColumn(c.Table.Columns[0].Name)
	}
	p.keyless = true
	for i, row := range []record.Row{c.Before, c.After} {
		if row == nil {
			continue
		}
		fitted, err := s.schema.fitRow(ctx, p.t, c.Table, row)
		if err != nil {
			return err
		}
		if lacks := absent(fitted, row); lacks != "" {
			return lacksColumn(lacks)
		}
		one := sqldb.Change{Table: c.Table, Shape: fitted, Row: row, Key: row, Index: index, Fresh: true}
		if i == 0 || p.repeats {
			gone := one
			gone.Row, p.deletes = nil, true
			p.changes = append(p.changes, gone)
		}
		if i == 1 {
			p.changes = append(p.changes, one)
		}
	}
	return nil
}

// cancelOut returns the deletes and the inserts, without the rows that the list both inserts and deletes.
func cancelOut(list []sqldb.Change) (deletes, inserts []sqldb.Change) {
	inserted, gone := map[string][]int{}, make([]bool, len(list))
	for i, c := range list {
		values := keyOf(c.Shape.Fields, c.Key)
		switch equal := inserted[values]; {
		case c.Row != nil:
			inserted[values] = append(equal, i)
		case len(equal) > 0:
			gone[equal[0]], inserted[values] = true, equal[1:]
		default:
			deletes = append(deletes, c)
		}
	}
	for i, c := range list {
		if c.Row != nil && !gone[i] {
			inserts = append(inserts, c)
		}
	}
	return deletes, inserts
}

func (s *streamWriter) writeKeyless(ctx context.Context, p *pending) (guilty []error, err error) {
	if !p.deletes {
		return s.writer.write(ctx, s.txn.tx, p)
	}
	deletes, inserts := cancelOut(p.changes)
	for len(deletes) > 0 {
		n := 1
		for len(deletes) > scansMax && n < min(len(deletes), scanRows) && deletes[n].Joins(deletes[0]) {
			n++
		}
		remove := s.deleteMany
		if n == 1 {
			remove = s.deleteOne
		}
		found, err := remove(ctx, p.t, deletes[:n])
		if bad, ok := errors.AsType[*sqldb.ValueError](err); ok {
			return []error{&connectors.RecordError{Index: deletes[bad.Row].Index, Err: bad}}, nil
		}
		if err != nil {
			return nil, err
		}
		if deletes = deletes[n:]; found < int64(n) && !p.repeats {
			s.missRows(p)
		}
	}
	return s.writer.write(ctx, s.txn.tx, &pending{t: p.t, changes: inserts})
}

func (s *streamWriter) deleteOne(ctx context.Context, tgt *sqldb.Table, list []sqldb.Change) (int64, error) {
	equal, err := s.sql.hasValues(list[0].Shape.Fields, list[0].Key)
	if err != nil {
		return 0, err
	}
	return s.txn.exec(ctx, tgt.Name, s.dialect.DeleteOne(tgt.Name, equal))
}

func (s *streamWriter) deleteMany(ctx context.Context, tgt *sqldb.Table, list []sqldb.Change) (int64, error) {
	n, err := s.txn.tx.DeleteEqual(ctx, tgt, list, func(stage *sqldb.Table, rows []sqldb.Change) error {
		for part := range slices.Chunk(rows, s.writer.size) {
			// The target cannot have a refused row either, so its delete counts as missed.
			if _, err := s.writer.apply(ctx, s.txn.tx, stage, sqldb.DoInsert, part); err != nil {
				return err
			}
		}
		return nil
	})
	if bad, ok := errors.AsType[sqldb.ValueErrors](err); ok {
		return 0, bad[0]
	}
	s.moved()
	return n, s.failed("delete from "+tgt.Name, err)
}
