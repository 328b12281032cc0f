package change

import (
	"bytes"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// A group is a Canal message of a stream with several rows of a snapshot. It has no key, and each of
// its rows has another one.

// groupBytesMax ends a group of results.
const groupBytesMax = 64 << 10

// IsGroup reports whether a message has the form of a group, with any number of rows.
func IsGroup(m *kafka.Fetched) bool {
	return m.Key == nil && m.Unwrapped && (m.Value != nil || m.Draft != nil) &&
		tableevent.Has(m.Headers, tableevent.SnapshotHeader)
}

var betweenRows = []byte(`},{"`) // within a text, the quote would be escaped

// CountRows returns the number of rows in a group, which has either a value or a draft.
func CountRows(value []byte, draft kafka.Draft) int {
	if draft != nil {
		return draft.Rows()
	}
	return 1 + bytes.Count(value, betweenRows)
}

// Ungroup returns a message with a key for each row of a group.
func (c *Codec) Ungroup(m *kafka.Fetched) ([]kafka.Fetched, error) {
	records, err := c.decoder.Decode(nil, *m)
	rows := Split(*m)
	for i := 0; err == nil && i < len(rows) && len(rows) == len(records); i++ {
		if e, ok := records[i].Value.(*record.ChangeEvent); ok && e.After != nil && e.Table.HasKey() {
			key := &record.KeyRow{Table: c.restore(e.Table).table, Row: e.After}
			rows[i].Key, _, err = c.encoder.RowKey(nil, m.Topic, key)
		}
	}
	return rows, err
}

// Grouper encodes the results of one group's rows as groups again.
type Grouper struct {
	Codec  *Codec
	rows   convert.Rows
	bytes  int
	sample bool
}

// Add takes a result that Codec.Encode would get. It appends the earlier results to out if they
// cannot share a message with this one.
func (g *Grouper) Add(out []kafka.Message, m *kafka.Fetched, from *Change, r Result, subject string,
) ([]kafka.Message, error) {
	table, row, err := g.Codec.convert(from, &r, subject, m.Continued && !r.Sample)
	if err == nil && (g.bytes > groupBytesMax || g.rows.Table != table) {
		out, err = g.Flush(out, m)
	}
	if err != nil {
		return out, err
	}
	for i := range row {
		g.bytes += len(row[i].B)
	}
	if len(g.rows.Images) == 0 {
		g.Codec.encoder.Pin(max(1, from.Source.TimeMS))
		g.rows.Table, g.rows.Op, g.rows.Source, g.sample = table, opOf(from, r.Op), &from.Source, r.Sample
	}
	g.rows.Images = append(g.rows.Images, convert.Images{Row: row})
	return out, nil
}

// Flush appends the message of the results so far to out. m is their group.
func (g *Grouper) Flush(out []kafka.Message, m *kafka.Fetched) ([]kafka.Message, error) {
	rows := g.rows
	g.rows, g.bytes = convert.Rows{Images: rows.Images[:0]}, 0
	if len(rows.Images) == 0 {
		return out, nil
	}
	defer clear(rows.Images)
	made := kafka.Message{Headers: m.Headers}
	err := g.Codec.encodeCanal(&made, rows, m.Continued && !g.sample)
	return append(out, made), err
}

// Takes reports whether a result of a group's row can be part of a group.
func (g *Grouper) Takes(from *Change, r *Result) bool {
	return from.format == canal && from.Op == Insert && r.Op == Insert
}
