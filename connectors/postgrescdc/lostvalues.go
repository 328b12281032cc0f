package postgrescdc

import (
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// A look-up fails if the row is gone, or has another key by then. Other changes of the row in the
// same batch may still have the value. Otherwise the change goes on without it, and is marked, so
// that no target writes the column: the row's later change brings its copies up to date.

// unmovedMax bounds filler.unmoved (I8).
const unmovedMax = 4096

// marksLostValues reports whether all readers know connectors.EventsOnlyHeader, and need whole
// rows.
func (s *settings) marksLostValues() bool { return s.complete && s.Shape.Stream }

func isAbsent(d record.Datum) bool { return d.Kind == record.KindAbsent }

// takeFromBatch follows the look-up of some rows of one table. It completes them from their other
// versions among the records.
func takeFromBatch(records []record.Record, rows []lack) {
	for _, l := range rows {
		takeFromEarlier(records, l)
	}
	for _, l := range slices.Backward(rows) {
		takeFromLater(records, l)
	}
}

// markLost marks the changes of those rows that still lack a value.
func (f *filler) markLost(s *stream, rows []lack) {
	records := s.batch.Records
	for _, l := range rows {
		r := &records[l.record]
		if !l.lacksValues() || cdc.IsEventsOnly(r) {
			continue
		}
		if f.unmoved == nil || len(f.unmoved) >= unmovedMax {
			f.unmoved = map[string]bool{}
		}
		// A copy can keep the values only if it has the row.
		mark, name := connectors.EventsOnlyPartial, l.sh.handle+" "+l.key
		if l.create {
			f.unmoved[name] = true
		}
		if f.unmoved[name] || s.snap.Reading(l.sh.id) {
			mark = connectors.EventsOnlyLost
		}
		r.Headers = append(slices.Clip(r.Headers), record.TextHeader(connectors.EventsOnlyHeader, mark))
	}
}

// changeAt returns the change in a record if it belongs to the table of l, or else nil.
func (l *lack) changeAt(records []record.Record, at int) *record.ChangeEvent {
	if c, ok := records[at].Value.(*record.ChangeEvent); ok && c != nil && c.Table == l.sh.table {
		return c
	}
	return nil
}

func (l *lack) isSameKey(a, b record.Row) bool {
	return a != nil && !slices.ContainsFunc(l.sh.table.Key, func(at int) bool { return !a[at].Equal(b[at]) })
}

// take completes the row from another version. Generated columns differ between versions.
func (l *lack) take(other record.Row) {
	for i := range l.sh.columns[:len(l.sh.columns)-l.sh.computed] {
		if at := l.sh.columns[i].out; at >= 0 && isAbsent(l.row[at]) && other != nil && !other[at].IsNull() {
			l.row[at] = other[at]
		}
	}
}

// takeFromEarlier completes a row from its previous version. The delete and the create of a move
// have the same position.
func takeFromEarlier(records []record.Record, l lack) {
	key, own := l.row, l.changeAt(records, l.record)
	for at := l.record - 1; at >= 0 && slices.ContainsFunc(l.row, isAbsent); at-- {
		switch c := l.changeAt(records, at); {
		case c == nil:
		case c.Op == record.OpDelete && l.create && c.Source.Pos == own.Source.Pos:
			key = c.Before
		case l.isSameKey(c.After, key), l.isSameKey(c.Before, key):
			l.take(c.After)
			return
		}
	}
}

// takeFromLater completes a row from its next version, which may have another key.
func takeFromLater(records []record.Record, l lack) {
	var deleted *record.ChangeEvent
	for at := l.record + 1; at < len(records) && slices.ContainsFunc(l.row, isAbsent); at++ {
		switch c := l.changeAt(records, at); {
		case c == nil:
		case deleted != nil && c.Source.Pos != deleted.Source.Pos:
			return
		case deleted != nil, l.isSameKey(c.After, l.row):
			l.take(c.After)
			return
		case c.Op == record.OpDelete && l.isSameKey(c.Before, l.row):
			deleted = c
		}
	}
}
