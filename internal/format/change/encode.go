package change

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

// Result is a change that a function has made of another one.
type Result struct {
	Op, Table string
	Key       []string
	Row       Row
	// Sample marks the result of an invented row.
	Sample bool
}

// Unchanged returns the change as its own result.
func (c *Change) Unchanged() Result {
	return Result{Op: c.Op, Table: c.Table.Name, Key: c.Key, Row: c.Row}
}

// ChangedKey returns a column in which the result's key differs from the row's or the message's key, or "".
func (c *Change) ChangedKey(r *Result) string {
	for _, name := range slices.Concat(c.Key, r.Key) {
		if slices.Contains(c.Key, name) != slices.Contains(r.Key, name) {
			return name
		}
	}
	for _, name := range append(c.keyNames(), c.Key...) {
		was, now := c.Row.Get(name), r.Row.Get(name)
		if now == nil && r.Op == Delete && !slices.Contains(c.Key, name) {
			continue
		}
		if was != nil && (was.Type != now.GetType() || keyText(was) != keyText(now)) {
			return name
		}
	}
	return ""
}

// Encode returns the message of a result, without a topic. from is a change of the message m. If m is nil, the caller
// has made from, and the message is Canal JSON. subject is the topic that names the schemas.
func (c *Codec) Encode(m *kafka.Fetched, from *Change, r Result, subject string) (out kafka.Message, err error) {
	if r.Op != Insert && r.Op != Update && r.Op != Delete {
		return out, fmt.Errorf("the operation is %q, but must be insert, update or delete", r.Op)
	}
	if name := r.Row.Missing(r.Key); name != "" {
		return out, fmt.Errorf("the row lacks its key column %s", name)
	}
	r.Table = cmp.Or(r.Table, from.Table.Name)
	rekeyed := m == nil || from.rekeyed || from.ChangedKey(&r) != ""
	if r.Op == Delete && len(r.Key) > 0 {
		r.Row = r.Row.Only(r.Key)
	}
	if r.Op != Delete && len(from.Row) == len(from.Table.Columns) {
		c.Returned.complete(&r, subject, from.Table)
	}
	table, row, err := c.outputOf(from.Table).convert(from, &r)
	if err != nil {
		return out, err
	}
	if m != nil {
		out.Key, out.Headers = m.Key, m.Headers
	}
	if rekeyed {
		out.Headers = slices.DeleteFunc(slices.Clone(out.Headers), func(h kafka.Header) bool {
			return h.Key == "__debezium.oldkey" || h.Key == "__debezium.newkey"
		})
		if out.Key, _, err = c.encoder.Key(nil, subject, &record.KeyRow{Table: table, Row: row}); err != nil {
			return out, err
		}
	}
	c.encoder.Pin(max(1, from.Source.TimeMS))
	c.structs.Pin(max(1, from.Source.TimeMS))
	switch from.format {
	case jsonRow, tombstone:
		if r.Op != Delete {
			out.Value = withPlaceholders(r.Row, table).AppendJSON(nil)
		}
	case jsonEnvelope:
		out.Value, err = envelopeOf(from, &r, table)
	case structured:
		out.Value, _, err = c.structs.Value(nil, subject, eventOf(from, r.Op, table, row))
	case canal:
		c.scratch, _, err = c.encoder.Value(c.scratch[:0], subject, eventOf(from, r.Op, table, row))
		if out.Value = bytes.Clone(c.scratch); cap(c.scratch) > scratchBytesMax {
			c.scratch = nil
		}
	}
	return out, err
}

func eventOf(from *Change, op string, table *record.Table, row record.Row) *record.ChangeEvent {
	e := &record.ChangeEvent{Table: table, Op: record.OpCreate, After: row, Source: from.Source}
	e.Source.Query = ""
	switch {
	case op == Update:
		e.Op = record.OpUpdate
	case op == Delete:
		e.Op, e.Before, e.After = record.OpDelete, row, nil
		for i := range row {
			if row[i].Kind == record.KindAbsent && from.format == structured { // a struct has all its fields
				row[i] = record.Null()
			}
		}
	case e.Source.Snapshot:
		e.Op = record.OpRead
	}
	return e
}

// withPlaceholders adds Debezium's placeholder for the columns that an update lacks, so that sinks keep their values.
func withPlaceholders(row Row, t *record.Table) Row {
	row = slices.Clip(row)
	for i := len(row); i < len(t.Columns); i++ {
		row = append(row, &Field{Name: t.Columns[i].Name, Type: Text, Value: []byte("__debezium_unavailable_value")})
	}
	return row
}

var envelopeOps = map[string]string{Insert: "c", Update: "u", Delete: "d"}

// envelopeOf returns the input's envelope with the result's row.
func envelopeOf(from *Change, r *Result, t *record.Table) ([]byte, error) {
	e := maps.Clone(from.envelope)
	if e["op"] != "r" || r.Op != Insert {
		e["op"] = envelopeOps[r.Op]
	}
	if r.Op == Delete {
		e["before"], e["after"] = json.RawMessage(r.Row.AppendJSON(nil)), nil
	} else {
		e["before"], e["after"] = nil, json.RawMessage(withPlaceholders(r.Row, t).AppendJSON(nil))
	}
	if source, ok := e["source"].(map[string]any); ok {
		source = maps.Clone(source)
		delete(source, "query")
		source["table"], e["source"] = r.Table, source
	}
	return json.Marshal(e)
}
