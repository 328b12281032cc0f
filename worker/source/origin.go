package source

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// origin has the facts about a change that its headers in a stream topic tell. Consecutive changes
// with an equal origin share their headers.
type origin struct {
	snapshot, reload bool
	// transaction is empty if the source numbers its transactions, with xid.
	transaction string
	xid         uint32
	context     string
	// changed is the value of tableevent.ChangedHeader, or nil.
	changed *[]byte
}

var allColumns, noColumns = []byte("*"), []byte("[]")

func originOf(c *record.ChangeEvent) origin {
	s := &c.Source
	o := origin{snapshot: s.Snapshot, reload: s.Snapshot && s.Reload}
	if !s.Snapshot {
		o.transaction, o.xid, o.context = cmp.Or(s.GTID, s.TxnID), s.XID, s.Context
	}
	if c.Op == record.OpUpdate {
		o.changed = changedColumns(c)
	} else if c.Op == record.OpDelete && slices.ContainsFunc(c.Before, isAbsent) { // Debezium's format writes NULL
		o.changed = &allColumns
	}
	return o
}

func isAbsent(d record.Datum) bool { return d.Kind == record.KindAbsent }

// changedColumns tells an update without old values from one that changes nothing. Formats that
// write only the differences show both alike. It returns nil if the rows show all changes.
func changedColumns(c *record.ChangeEvent) *[]byte {
	if len(c.Before) != len(c.After) {
		return &allColumns
	}
	changed := &noColumns
	for i := range c.After {
		switch {
		case c.After[i].Kind == record.KindAbsent: // logs leave out only unchanged values
		case c.Before[i].Kind == record.KindAbsent:
			return &allColumns
		case changed != nil && !c.Before[i].Equal(c.After[i]):
			changed = nil
		}
	}
	return changed
}

// headers returns the origin's headers, followed by the mark unless it is empty, and by the label.
func (o *origin) headers(label tableevent.Label, mark string) []kafka.Header {
	out := make([]kafka.Header, 0, 3)
	add := func(key string, value []byte) { out = append(out, kafka.Header{Key: key, Value: value}) }
	if o.snapshot {
		add(SnapshotHeader, snapshotMark[0].Value)
	}
	if o.reload {
		add(tableevent.ReloadHeader, snapshotMark[0].Value)
	}
	if o.xid != 0 {
		add(tableevent.TransactionHeader, strconv.AppendUint(nil, uint64(o.xid), 10))
	} else if o.transaction != "" {
		add(tableevent.TransactionHeader, []byte(o.transaction))
	}
	if o.context != "" {
		add(tableevent.ContextHeader, []byte(o.context))
	}
	if o.changed != nil {
		add(tableevent.ChangedHeader, *o.changed)
	}
	if mark != "" {
		add(guard.MarkHeader, []byte(mark))
	}
	out = append(out, label.Header())
	return slices.Clip(out) // the messages share it
}
