package postgrescdc

import (
	"context"
	"hash/crc32"
	"slices"
)

// Readers that know no marks would write NULL for a value that a look-up has not found. So they get
// no such change. The row is gone or has another key, and a later change in the log says so. If the
// change was a create, the row's further updates need a look-up too: no copy has its values.

// unsentMax bounds unsentRows.Keys (I8).
const unsentMax = 1024

// unsentRows has the rows whose create was left out. It is stored, because their updates can follow
// a restart.
type unsentRows struct {
	// Keys are the results of unsentKey. With unsentMax of them, any row may be unsent.
	Keys []uint32 `json:"keys,omitempty"`
	// Until is a position of the log at which all these rows were gone.
	Until lsn `json:"until,omitempty"`
}

func unsentKey(sh *shape, key string) uint32 {
	return crc32.ChecksumIEEE([]byte(sh.handle + " " + key))
}

// mayBeUnsent reports whether the create of a row was left out, or still awaits its look-up.
func (f *filler) mayBeUnsent(s *stream, sh *shape, key string) bool {
	if s.set.debezium || s.set.SkipDelete { // leaveOut keeps their creates
		return false
	}
	if u := &s.known.Unsent; s.txn.final <= u.Until {
		if len(u.Keys) >= unsentMax || slices.Contains(u.Keys, unsentKey(sh, key)) {
			return true
		}
	}
	return slices.ContainsFunc(f.rows, func(l lack) bool {
		return l.create && l.sh.handle == sh.handle && l.key == key
	})
}

// leaveOut follows a look-up. It adds the changes that still lack values to gone.
func (f *filler) leaveOut(ctx context.Context, s *stream, rows []lack, gone map[int]bool) error {
	var unsent []uint32
	for _, l := range rows {
		switch {
		case !l.lacksValues():
		case !l.create:
			gone[l.record] = true
		case s.set.SkipDelete, s.set.debezium: // no delete follows, or readers know Debezium's mark
		default:
			gone[l.record], unsent = true, append(unsent, unsentKey(l.sh, l.key))
		}
	}
	if len(unsent) == 0 {
		return nil
	}
	end, err := f.c.logEnd(ctx)
	if err != nil {
		return err
	}
	u := &s.known.Unsent
	if s.at > u.Until {
		u.Keys = nil
	}
	u.Keys = append(u.Keys, unsent[:min(len(unsent), unsentMax-len(u.Keys))]...)
	u.Until, s.known.headDirty = end, true
	return nil
}

// lacksValues reports whether the row lacks a column.
func (l *lack) lacksValues() bool { return slices.ContainsFunc(l.row, isAbsent) }
