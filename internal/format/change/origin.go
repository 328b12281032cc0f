package change

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// allColumns is the value of a ChangedHeader that names no columns, because any may have changed.
const allColumns = "*"

// noColumns is its value if all old values are known.
const noColumns = "[]"

// Origin returns tableevent.OriginLog, OriginLoad or OriginReload.
func (c *Change) Origin() string {
	origin := tableevent.OriginOf(c.headers)
	switch {
	case c.Source.Reload || c.Source.Incremental:
		return tableevent.OriginReload
	case c.Source.Snapshot && origin == tableevent.OriginLog:
		return tableevent.OriginLoad
	}
	return origin
}

// Transaction returns the ID and the commit time of the change's transaction at the source. Each is
// zero if it is unknown, and for a row that does not come from the log.
func (c *Change) Transaction() (id string, commitTimeMS int64) {
	if c.Origin() != tableevent.OriginLog {
		return "", 0
	}
	header, _ := tableevent.Value(c.headers, tableevent.TransactionHeader)
	return cmp.Or(strings.ToValidUTF8(string(header), ""), c.Source.GTID), max(c.Source.TimeMS, 0)
}

// Context returns the JSON object that the application has attached to the change's transaction, or
// nil. It shares the message's memory.
func (c *Change) Context() []byte {
	context, _ := tableevent.Value(c.headers, tableevent.ContextHeader)
	return context
}

// Changed returns the columns that may have changed, in the row's order. An insert changes all of
// its columns, and a delete none. If nothing tells an update's old values, it returns all columns
// and known is false. The caller must not change the list.
func (c *Change) Changed() (columns []string, known bool) {
	switch c.Op {
	case Insert:
		return c.rowNames(), true
	case Delete:
		return nil, true
	}
	if c.changed == nil {
		c.changed, c.changedKnown = c.findChanged()
	}
	return c.changed, c.changedKnown
}

func (c *Change) findChanged() (columns []string, known bool) {
	listed, all, marked := c.doubts()
	if all || !marked && c.Before == nil {
		return c.rowNames(), false
	}
	for i, f := range c.Row {
		old := c.Before.near(i, f.Name)
		if old == nil && !marked || old != nil && !sameValue(old, f) || slices.Contains(listed, f.Name) {
			columns = append(columns, f.Name)
		}
	}
	if len(columns) == 0 && !marked && c.format == canal { // Canal writes unknown old values as unchanged ones
		return c.rowNames(), false
	}
	return columns, true
}

// rowNames is Row.Names. The rows that have all columns of their table share one list.
func (c *Change) rowNames() []string {
	if slices.EqualFunc(c.Row, c.names, func(f *Field, name string) bool { return f.Name == name }) {
		return c.names
	}
	return c.Row.Names()
}

func sameValue(a, b *Field) bool { return a == b || a.Type == b.Type && bytes.Equal(a.Value, b.Value) }

// withChanged returns the headers of a result of message m that has no old values. In a stream, an
// update names the columns that may have changed. moved says that the result has another key.
func withChanged(m *kafka.Fetched, from *Change, r *Result, moved bool) []kafka.Header {
	headers := tableevent.Without(m.Headers, tableevent.ChangedHeader)
	inStream := m.Unwrapped || len(headers) < len(m.Headers) || tableevent.Has(headers, tableevent.StreamHeader)
	losesValues := len(r.Key) > 0 && (len(r.Row) < len(from.Table.Columns) || len(headers) < len(m.Headers))
	if isWhole := r.Op == Insert || r.Op == Delete && !losesValues; isWhole || !inStream {
		return headers
	}
	changed, known := from.Changed()
	if isSameRow := !moved && r.Table == from.Table.Name; !known || !isSameRow || r.Op != Update {
		if n := len(headers); n+1 == len(m.Headers) && isAllChanged(m.Headers[n]) {
			return m.Headers
		}
		return append(headers, kafka.Header{Key: tableevent.ChangedHeader, Value: []byte(allColumns)})
	}
	value := append(make([]byte, 0, 32), '[')
	for i, f := range r.Row {
		if given := from.Row.near(i, f.Name); given == nil || !sameValue(given, f) || slices.Contains(changed, f.Name) {
			value = append(appendQuoted(value, f.Name), ',')
		}
	}
	value = append(bytes.TrimSuffix(value, []byte(",")), ']')
	return append(headers, kafka.Header{Key: tableevent.ChangedHeader, Value: value})
}

func isAllChanged(h kafka.Header) bool {
	return h.Key == tableevent.ChangedHeader && string(h.Value) == allColumns
}
