package sink

import "github.com/millrace/millrace/internal/kafka"

// heldCount counts the changes of a hold for the metrics. It is not stored, so after a restart it
// lacks the earlier ones.
type heldCount struct {
	changes int64
	// from and to are the range of the counted offsets that the catch-up has not passed.
	from, to int64
}

// countHeld counts the messages that the normal reading has left to a hold, or that a catch-up has passed.
func (hr *holder) countHeld(msgs []kafka.Fetched) {
	for i := 0; i < len(msgs) && len(hr.tables.holding) > 0; i++ {
		m := &msgs[i]
		t := hr.tables.tableOf(m)
		if t == nil || t.openHold() == nil || m.Value == nil {
			continue
		}
		h := t.openHold()
		switch count := &h.count; {
		case !hr.catching && m.Offset >= max(h.Next, count.to):
			if count.changes == 0 {
				count.from = m.Offset
			}
			count.changes, count.to, hr.tables.stale = count.changes+int64(rowsIn(m)), m.Offset+1, true
		case hr.catching && m.Offset >= count.from && m.Offset < min(h.Next, count.to):
			count.changes, count.from = count.changes-int64(rowsIn(m)), m.Offset+1
		}
	}
}
