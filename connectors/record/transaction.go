package record

import (
	"cmp"
	"strconv"
)

// Transaction returns the ID of the change's transaction. It is empty for a row of a snapshot, and
// if the source has no transactions.
func (s *Source) Transaction() string {
	switch {
	case s.Snapshot:
		return ""
	case s.XID != 0:
		return strconv.FormatUint(uint64(s.XID), 10)
	}
	return cmp.Or(s.GTID, s.TxnID)
}
