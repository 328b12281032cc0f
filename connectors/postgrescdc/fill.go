package postgrescdc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/connectors/record"
)

// filler gives rows the big values that an update did not change, which the log does not have, where nobody else has them: in the create that an update of the key becomes, and
// while their table is being read, for who hears of the change may not have the row yet, and the read leaves out what the log has told of (I4). They are taken from the table as it is when the batch is handed on; if it
// has changed since, that change comes, too. Owned by the stream's goroutine.
type filler struct {
	c    *conn  // nil: there is none yet
	rows []lack // of the batch in the making
	most int    // so many are filled at a time: their values must fit into memory (I8)
	// unmoved has the new keys of rows whose move no copy has got.
	unmoved map[string]bool
	seen    uint32 // the last transaction that was found to be visible, and with it all that were emitted before
}

// lack is a row that lacks values.
type lack struct {
	sh     *shape
	row    record.Row
	key    string // as SQL
	record int    // of the batch
	create bool
}

// fillBytes is about how much is read at a time.
const fillBytes = 4 << 20

func (f *filler) close() {
	if f.c != nil {
		f.c.close()
		f.c = nil
	}
}

// full reports whether no more rows should wait to be filled.
func (f *filler) full() bool { return len(f.rows) >= max(f.most, 16) }

// lacking notes the records, from the given one on, whose row lacks values that have to be filled in.
func (f *filler) lacking(s *stream, sh *shape, row record.Row, from int) {
	if s.muted || len(sh.table.Key) == 0 || !slices.ContainsFunc(row, func(d record.Datum) bool { return d.Kind == record.KindAbsent }) {
		return
	}
	var key []string
	for i := range sh.columns {
		if !slices.Contains(sh.table.Key, sh.columns[i].out) {
			continue
		}
		v := s.row.new[i]
		if v.kind == 'u' && s.row.old != nil {
			v = s.row.old[i]
		}
		if v.kind != 't' { // a key that is big itself, and did not change
			return
		}
		key = append(key, literalOf(v.text))
	}
	name := strings.Join(key, ",")
	reading := s.set.readsToast || sh.computed > 0 || s.snap.Reading(sh.id) || f.mayBeUnsent(s, sh, name)
	for i := from; i < len(s.batch.Records); i++ {
		if c, ok := s.batch.Records[i].Value.(*record.ChangeEvent); ok && c != nil && c.After != nil && (reading || c.Op == record.OpCreate) {
			f.rows = append(f.rows, lack{sh, row, name, i, c.Op == record.OpCreate})
		}
	}
}

// fill completes the rows of the batch. lostvalues.go and unsent.go handle those that are gone or
// have another key by now.
func (f *filler) fill(ctx context.Context, s *stream) error {
	if len(f.rows) == 0 {
		return nil
	}
	byTable := map[*shape][]lack{}
	for _, l := range f.rows {
		byTable[l.sh] = append(byTable[l.sh], l)
	}
	size, gone := s.batch.Size, map[int]bool{}
	for sh, rows := range byTable {
		if err := f.completeRows(ctx, s, sh, rows, gone); err != nil { // the batch waits, with what it lacks
			f.close()
			return err
		}
	}
	f.most = min(256, fillBytes/max(1, (s.batch.Size-size)/len(f.rows)))
	clear(f.rows)
	f.rows = f.rows[:0]
	if len(gone) > 0 {
		at := -1
		s.batch.Records = slices.DeleteFunc(s.batch.Records, func(record.Record) bool { at++; return gone[at] })
	}
	return nil
}

// completeRows looks up the values that some rows of one table lack. It adds the changes that must
// not go on to gone. A create never goes on without a value or a mark, because a sink would write
// NULL.
func (f *filler) completeRows(ctx context.Context, s *stream, sh *shape, rows []lack, gone map[int]bool) error {
	err := f.fillTable(ctx, s, sh, rows)
	switch denied := stateOf(err) == statePrivilege; {
	case isOutdated(err):
		f.close()
		f.giveUp(s, sh, rows, gone)
		return nil
	case denied && s.set.debezium && !s.snap.Reading(sh.id): // Debezium needs no SELECT, and marks such values
		return nil
	case denied:
		return fmt.Errorf("cannot read the values of table %s that the log lacks: %w; run GRANT SELECT ON %s TO %s",
			sh.id, err, sh.id.quoted(), quoteName(s.set.user))
	case err != nil:
		return fmt.Errorf("cannot read the large values that updates of %s lack: %w", sh.id, err)
	}
	takeFromBatch(s.batch.Records, rows)
	if s.set.marksLostValues() {
		f.markLost(s, rows)
		return nil
	}
	if err := f.leaveOut(ctx, s, rows, gone); err != nil {
		return fmt.Errorf("cannot leave out the rows of %s that are gone: %w", sh.id, err)
	}
	return nil
}

// giveUp handles the rows of a table that has changed before their look-up. These rows still exist,
// so no later change completes their copies, and the table is read again.
func (f *filler) giveUp(s *stream, sh *shape, rows []lack, gone map[int]bool) {
	const cause = "has changed before Millrace could read values that the log lacks"
	hasCreate := slices.ContainsFunc(rows, func(l lack) bool { return l.create })
	switch {
	case s.set.marksLostValues(): // targets of events still get the changes
		takeFromBatch(s.batch.Records, rows)
		f.markLost(s, rows) // first, because the reload would keep all copies from applying them
		s.snap.Reload(sh.id, connectors.CauseLostValues)
		return
	case s.set.TableEvents && s.set.ReadsNew():
		s.snap.Reload(sh.id, cause)
	case !hasCreate || s.set.debezium: // a sink keeps the values that an update lacks, or refuses the update
		s.snap.MissedValues(sh.id)
		return
	case s.set.ReadsNew() || s.snap.Reading(sh.id):
		s.epochs[sh.id]++
		s.snap.Reread(sh.id, cause)
	default:
		s.snap.Unread(sh.id, cause+", and "+keyNewTables+" or "+keySnapshotMode+" forbids a snapshot")
	}
	for _, l := range rows {
		gone[l.record] = true
	}
}

// isOutdated reports whether fillTable has failed because the table has another name, columns or types by now.
func isOutdated(err error) bool {
	state := stateOf(err)
	return errors.Is(err, snapshot.ErrChanged) || strings.HasPrefix(state, "22") || state == stateNoFunction
}

// fillTable completes those rows of one table that are still there.
func (f *filler) fillTable(ctx context.Context, s *stream, sh *shape, rows []lack) (err error) {
	var keys, compared, names, wanted []string
	var missing []*column
	for i := range sh.columns {
		c := &sh.columns[i]
		switch {
		case c.out < 0:
		case slices.Contains(sh.table.Key, c.out):
			keys, compared = append(keys, quoteName(c.col.Name)), append(compared, sh.keys.column(c.col.Name))
		case slices.ContainsFunc(rows, func(l lack) bool { return l.row[c.out].Kind == record.KindAbsent }):
			missing, names = append(missing, c), append(names, quoteName(c.col.Name))
		}
	}
	byKey := map[string][]record.Row{}
	for _, l := range rows {
		if byKey[l.key] == nil {
			wanted = append(wanted, "("+l.key+")")
		}
		byKey[l.key] = append(byKey[l.key], l.row)
	}
	// One row in any case, with what the statement sees.
	sql := fmt.Sprintf("SELECT txid_current_snapshot(), t.* FROM (VALUES (1)) one LEFT JOIN (SELECT %s FROM %s WHERE (%s) IN (%s)) t ON true",
		strings.Join(append(slices.Clone(keys), names...), ","), sh.from,
		strings.Join(compared, ","), strings.Join(wanted, ","))
	sql = sh.keys.setPath + sql
	if f.c == nil {
		if f.c, err = s.set.dial(ctx); err != nil {
			return err
		}
	}
	for {
		visible := true
		err := f.c.stream(ctx, sql, func(vals [][]byte) error {
			// A commit that waits for a synchronous standby is in the log before it is visible.
			if f.seen != s.txn.xid {
				v, err := parseVisibility(string(vals[0]))
				if err != nil {
					return err
				}
				visible = v.sees(s.recent)
			}
			if !visible || vals[1] == nil {
				return nil
			}
			key := make([]string, len(keys))
			for i := range key {
				key[i] = literalOf(vals[1+i])
			}
			return fillRows(s, missing, vals[1+len(keys):], byKey[strings.Join(key, ",")])
		})
		if err != nil {
			return changed(err)
		}
		if visible {
			f.seen = s.txn.xid
			return nil
		}
		select {
		case <-time.After(2 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func fillRows(s *stream, missing []*column, vals [][]byte, rows []record.Row) error {
	batch := s.batch
	for i, c := range missing {
		if vals[i] == nil && !c.col.Generated && s.set.marksLostValues() {
			continue // NULL is no large value, so a later change has set it
		}
		d := c.null(batch)
		if vals[i] != nil {
			var err error
			if d, err = c.datum(vals[i], batch); err != nil {
				return fmt.Errorf("%w: %w", snapshot.ErrChanged, err)
			}
		}
		batch.Size += len(d.B)
		for _, row := range rows {
			if row[c.out].Kind == record.KindAbsent {
				row[c.out] = d
			}
		}
	}
	return nil
}
