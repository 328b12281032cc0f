package change

import "github.com/millrace/millrace/connectors/record"

// RowOf converts a source's row without a Codec. The result lacks the absent values.
func RowOf(t *record.Table, values record.Row) Row {
	row := make(Row, 0, len(values))
	for i := range values {
		switch column, d := &t.Columns[i], &values[i]; {
		case d.IsNull():
			row = append(row, &Field{Name: column.Name})
		case d.Kind != record.KindAbsent:
			row = append(row, &Field{Name: column.Name, Type: TypeOf(column), Value: appendText(nil, column, d)})
		}
	}
	return row
}
