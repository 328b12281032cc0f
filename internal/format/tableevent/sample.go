package tableevent

import (
	"time"

	"github.com/millrace/millrace/connectors/record"
)

// SampleRecord returns the insert of an invented row. No value is null, so that formats without a schema also show
// the type of each column.
func SampleRecord(topic string, t *record.Table) record.Record {
	row := make(record.Row, len(t.Columns))
	for i := range row {
		row[i] = sampleValue(&t.Columns[i])
	}
	now := time.Now().UnixMilli()
	return record.Record{
		Topic: topic, Partition: record.AnyPartition, TimestampMS: now, Key: &record.KeyRow{Table: t, Row: row},
		Value: &record.ChangeEvent{Table: t, Op: record.OpCreate, After: row, Source: record.Source{TimeMS: now}},
	}
}

func sampleValue(c *record.Column) record.Datum {
	text := func(s string) record.Datum { return record.Text([]byte(s)) }
	switch c.Family {
	case record.FamilyTinyInt, record.FamilySmallInt, record.FamilyMediumInt, record.FamilyInt, record.FamilyBigInt:
		if c.Unsigned {
			return record.Uint(1)
		}
		return record.Int(1)
	case record.FamilyBit, record.FamilyEnum, record.FamilySet, record.FamilyBoolean:
		return record.Uint(1)
	case record.FamilyDecimal, record.FamilyNumeric, record.FamilyBits:
		return text("0")
	case record.FamilyFloat:
		return record.Float32(0.5)
	case record.FamilyDouble:
		return record.Float64(0.5)
	case record.FamilyBinary, record.FamilyVarbinary, record.FamilyBlob:
		return record.Bytes([]byte{0})
	case record.FamilyGeometry: // SRID 0, and the WKB of POINT(0 0)
		return record.Bytes(append([]byte{0, 0, 0, 0, 1, 1, 0, 0, 0}, make([]byte, 16)...))
	case record.FamilyVector:
		return record.Bytes(make([]byte, 4))
	case record.FamilyJSON, record.FamilyArray:
		return text("{}")
	case record.FamilyDate:
		return text("2000-01-01")
	case record.FamilyTime:
		return text("00:00:00")
	case record.FamilyTimeZoned:
		return text("00:00:00+00")
	case record.FamilyDateTime:
		return text("2000-01-01 00:00:00")
	case record.FamilyTimestamp, record.FamilyInstant:
		return record.Int(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro())
	case record.FamilyYear:
		return record.Int(2000)
	case record.FamilyInterval:
		return text("PT0S")
	case record.FamilyUUID:
		return text("00000000-0000-0000-0000-000000000000")
	case record.FamilyLabel:
		if len(c.Values) > 0 {
			return text(c.Values[0])
		}
	}
	return text("a")
}
