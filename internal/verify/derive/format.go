package derive

import (
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify"
)

// replaceZeroDates gives a row of the source the dates that steps find in Debezium's envelope.
func replaceZeroDates(r *record.Record) {
	event, _ := r.Value.(*record.ChangeEvent)
	if event == nil {
		return
	}
	for i, d := range event.After {
		if c := &event.Table.Columns[i]; isZeroDate(c, d) {
			event.After[i] = substitute(c)
		}
	}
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
