package derive

import (
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify"
)

// withoutZeroDates returns the records with the dates that steps find in Debezium's envelope. It leaves
// its argument unchanged, because several comparisons may share it.
func withoutZeroDates(records []record.Record) []record.Record {
	records = slices.Clone(records)
	for i := range records {
		event, _ := records[i].Value.(*record.ChangeEvent)
		if event == nil {
			continue
		}
		row := replaceZeroDates(event.Table, event.After)
		if row == nil {
			continue
		}
		replaced := *event
		replaced.After = row
		records[i].Value = &replaced
		if key, ok := records[i].Key.(*record.KeyRow); ok {
			records[i].Key = &record.KeyRow{Table: key.Table, Row: row}
		}
	}
	return records
}

// replaceZeroDates returns a new row, or nil if the row has no zero date.
func replaceZeroDates(t *record.Table, row record.Row) (replaced record.Row) {
	for i, d := range row {
		if c := &t.Columns[i]; isZeroDate(c, d) {
			if replaced == nil {
				replaced = slices.Clone(row)
			}
			replaced[i] = substitute(c)
		}
	}
	return replaced
}

func isZeroDate(c *record.Column, d record.Datum) bool {
	if c.Family == record.FamilyTimestamp {
		return d.Equal(record.Int(0))
	}
	isDate := c.Family == record.FamilyDate || c.Family == record.FamilyDateTime
	return isDate && d.Kind == record.KindText && verify.IsZeroDate(d.B)
}

func substitute(c *record.Column) record.Datum {
	text := []byte(verify.Substitute(c))
	switch at, err := record.ParseTime(text); {
	case len(text) == 0:
		return record.Datum{Kind: record.KindNull}
	case c.Family != record.FamilyTimestamp:
		return record.Text(text)
	case err == nil:
		return record.Int(at.Micros())
	}
	return record.Int(0)
}
