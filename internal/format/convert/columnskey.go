package convert

import (
	"bytes"

	"github.com/millrace/millrace/internal/kafka"
)

// Quotes inside JSON's texts are escaped, so no value of a row can contain these.
var beforeColumns, afterColumns = []byte(`"mysqlType":{`), []byte(`},"old":`)

// ColumnsKey returns the names and types of the columns in a Canal message, without decoding its rows.
// Messages with equal keys have equal columns. It returns nil for other messages. The result shares
// the message's memory.
func ColumnsKey(m *kafka.Fetched) []byte {
	if draft, ok := m.Draft.(*canalRows); ok {
		columns := draft.rendered.mysqlType
		return columns[1 : len(columns)-1]
	}
	_, rest, _ := bytes.Cut(m.Value, beforeColumns)
	if columns, _, found := bytes.Cut(rest, afterColumns); found {
		return columns
	}
	return nil
}
