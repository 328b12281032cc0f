package contracts

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// Kind is a group of types that a step cannot tell apart, such as all numbers. It is empty if the
// column has no type yet. Later releases read its values.
type Kind string

// The kinds of columns.
const (
	Number   Kind = "number"
	Text     Kind = "text"
	Boolean  Kind = "boolean"
	Bytes    Kind = "bytes"
	JSON     Kind = "JSON"
	Date     Kind = "date"
	Time     Kind = "time"
	DateTime Kind = "datetime"
	Instant  Kind = "instant"
)

var kindsByType = map[transformv1.Type]Kind{
	change.Integer: Number, change.Decimal: Number, change.Float: Number, change.Text: Text, change.Boolean: Boolean,
	change.Bytes: Bytes, change.JSON: JSON, change.Date: Date, change.Time: Time, change.DateTime: DateTime,
	change.Instant: Instant,
}

// Shape has the kinds of a table's columns by their names.
type Shape map[string]Kind

// ShapeOf returns the shape of a decoded table.
func ShapeOf(t *record.Table) Shape {
	shape := make(Shape, len(t.Columns))
	for i := range t.Columns {
		column := &t.Columns[i]
		shape[column.Name] = ""
		if !column.Untyped {
			shape[column.Name] = kindsByType[change.TypeOf(column)]
		}
	}
	return shape
}

func (s Shape) has(column string) bool {
	_, found := s[column]
	return found
}

func (s Shape) names() []string { return slices.Sorted(maps.Keys(s)) }

// kindOfConstants returns the kind that all constants of an expression share, or "".
func kindOfConstants(constants []any) Kind {
	var kinds []Kind
	for _, constant := range constants {
		switch constant.(type) {
		case int64, uint64, float64:
			kinds = append(kinds, Number)
		case bool:
			kinds = append(kinds, Boolean)
		case string:
			kinds = append(kinds, Text)
		}
	}
	if kinds = slices.Compact(kinds); len(kinds) == 1 {
		return kinds[0]
	}
	return ""
}
