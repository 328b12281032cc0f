package tables

import (
	"slices"
	"time"

	"github.com/millrace/millrace/connectors/record"
)

// Shape says which rows a target keeps. Its values are those of the key TableShape.
type Shape string

// The shapes.
const (
	Mirror     Shape = "mirror"
	SoftDelete Shape = "soft-delete"
	History    Shape = "history"
)

// The columns that shapes add. DeletedAt is null while the source has the row. A version is valid from ValidFrom until
// just before ValidTo.
const (
	DeletedAt = "_millrace_deleted_at"
	ValidFrom = "_millrace_valid_from"
	ValidTo   = "_millrace_valid_to"
)

// EndOfTime is the ValidTo of a current version: 9999-12-31 UTC, in µs since the Unix epoch. Unlike null, it can be
// part of a primary key.
const EndOfTime int64 = 253402214400_000000

// Table returns src with the shape's columns at its end. With History, ValidTo also becomes the last key column.
func (s Shape) Table(src *record.Table) *record.Table {
	instant := func(name string) record.Column {
		return record.Column{
			Name: name, Type: "timestamp(6) with time zone", Family: record.FamilyInstant, Scale: 6, Nullable: true,
		}
	}
	out := *src
	switch s {
	case SoftDelete:
		out.Columns = append(slices.Clip(src.Columns), instant(DeletedAt))
	case History:
		out.Columns = append(slices.Clip(src.Columns), instant(ValidFrom), instant(ValidTo))
		out.Key = append(slices.Clip(src.Key), len(out.Columns)-1)
	default:
		return src
	}
	return &out
}

// Row returns a row of Table that is current since a time in µs. It returns nil for nil.
func (s Shape) Row(row record.Row, since int64) record.Row {
	switch {
	case row != nil && s == SoftDelete:
		return append(slices.Clip(row), record.Null())
	case row != nil && s == History:
		return append(slices.Clip(row), record.Int(since), record.Int(EndOfTime))
	}
	return row
}

// ChangeTime returns the time of a change at the source in µs. It falls back on the record's time, then on the clock.
func ChangeTime(r *record.Record, c *record.ChangeEvent) int64 {
	switch {
	case c.Source.TimeUS > 0:
		return c.Source.TimeUS
	case c.Source.TimeMS > 0:
		return c.Source.TimeMS * 1000
	case r.TimestampMS > 0:
		return r.TimestampMS * 1000
	}
	return time.Now().UnixMicro()
}
