package tabular

import (
	"strings"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// sweepEntries is the number of entries that one poll visits.
const sweepEntries = 1000

// removal is the treatment of the rows that a delivery lacks.
type removal int

const (
	// countRows changes no row. It precedes the others.
	countRows removal = iota
	// forgetRows leaves the rows in the copies.
	forgetRows
	// deleteRows writes a delete for each row.
	deleteRows
	// withholdRows leaves the rows to a limited reload, at whose end each sink asks the user (I10).
	withholdRows
	// deleteWithheld also deletes the rows that were withheld before.
	deleteWithheld
)

// census counts the entries after a pass.
type census struct {
	// missing rows have left the source. doubtful rows may only have been skipped.
	missing, doubtful int64
	// withheld rows were missing before.
	withheld int64
	// rekeyed means that no delete can name some missing rows, because the key has changed.
	rekeyed bool
	// outdated means that the last record of a key has vanished, so the row needs an earlier one.
	outdated bool
}

// needsReload reports whether the source must not delete the missing rows itself. The previous
// delivery had some rows, and this one has found some. Without a key, a corrected row is a missing
// and a new one, so a table of a few rows may replace them all.
func (c census) needsReload(had, found int64, keyed bool) bool {
	isMuch := guard.Exceeds(c.missing, had) || keyed && guard.DeletesMuch(c.missing, had)
	return c.rekeyed || isMuch || found == 0 && c.missing > 0
}

// sweep visits all entries of a ledger after a pass.
type sweep struct {
	*ledger
	census
	shape   *record.Table
	removal removal
	// since is the first pass whose rows count as present.
	since uint64
	after string
}

// step visits the next entries, and returns the keys of the rows to delete.
func (s *sweep) step() (deletes []record.Row, done bool) {
	entries := s.store.Scan("", max(s.after, rowPrefix), sweepEntries)
	for _, stored := range entries {
		s.after = stored.Key
		if row := s.visit(stored.Key, decodeEntry(stored.Value)); row != nil {
			deletes = append(deletes, row)
		}
	}
	return deletes, len(entries) == 0
}

func (s *sweep) visit(id string, old entry) (deleted record.Row) {
	switch e := old; {
	case e.pass == s.pass:
		if e.seen < e.versions {
			e.versions, s.outdated = e.seen, s.outdated || e.skipped
			s.put(id, old, e)
		}
	case strings.HasPrefix(id, refusedPrefix):
		s.forget(id)
	case e.deleted && s.removal == deleteWithheld:
		s.forget(id)
	case e.withheld && s.removal != deleteWithheld:
		s.withheld++
	case e.pass >= s.since && !e.withheld:
		s.doubtful++
	case s.removal == countRows:
		s.missing++
		s.rekeyed = s.rekeyed || decodeKey(s.shape, e.key) == nil
	case s.removal == withholdRows:
		e.withheld = true
		s.put(id, old, e)
	case s.removal == forgetRows:
		s.forget(id)
	default:
		s.forget(id)
		return decodeKey(s.shape, e.key)
	}
	return nil
}
