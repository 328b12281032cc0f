package transform

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/value"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// arrayType is the type of an array between the worker and a function. Inside the worker, an array
// is text in PostgreSQL's notation.
const arrayType = transformv1.Type_TYPE_ARRAY

// encodeArray returns an array as an encoded transformv1.Items.
func encodeArray(array value.Value) ([]byte, error) {
	if array.Kind() != value.Array {
		return nil, errors.New("the value is not an array")
	}
	items, err := array.Items()
	if err != nil {
		return nil, err
	}
	itemType := change.TypeOf(array.Type().Item.Column)
	fields, list := make([]change.Field, len(items)), make([]*change.Field, len(items))
	for i, item := range items {
		f := &fields[i]
		list[i] = f
		switch item.Kind() {
		case value.Null:
		case value.Array:
			f.Type = arrayType
			f.Value, err = encodeArray(item)
			if err != nil {
				return nil, err
			}
		default:
			f.Type, f.Value = itemType, []byte(item.String())
		}
	}
	return proto.Marshal(&transformv1.Items{Items: list})
}

// readArray returns a field with items or a JSON array as an array of a type.
func readArray(t *value.Type, f *change.Field) (value.Value, error) {
	encoded := f.Value
	if f.Type == change.JSON {
		var err error
		if encoded, err = encodeArray(t.Read(string(f.Value))); err != nil {
			return value.Value{}, err
		}
	}
	return decodeArray(t, encoded, arrayDimensionsMax)
}

// arrayDimensionsMax is PostgreSQL's limit.
const arrayDimensionsMax = 6

// decodeArray reverses encodeArray, for an array of at most some dimensions. Equal arrays get the
// same text, however a function has spelled their items.
func decodeArray(t *value.Type, encoded []byte, dimensions int) (value.Value, error) {
	var list transformv1.Items
	err := proto.Unmarshal(encoded, &list)
	if err != nil {
		return value.Value{}, err
	}
	if dimensions == 0 {
		return value.Value{}, errors.New("it has too many dimensions")
	}
	items := make([]value.Value, len(list.Items))
	for i, f := range list.Items {
		switch {
		case f.Type == change.Null:
		case f.Type == arrayType:
			items[i], err = decodeArray(t, f.Value, dimensions-1)
			if err != nil {
				return value.Value{}, err
			}
		default:
			// The error of Parse would show the item, which may be protected.
			items[i], err = t.Item.Parse(string(f.Value))
			if err != nil || !mayBeItem(f, t.Item) {
				return value.Value{}, fmt.Errorf("item %d is not %v", i+1, t.Item.Kind)
			}
		}
	}
	return t.OfItems(items)
}

// mayBeItem reports whether a field's text means the same as an item of a type. Parse alone would
// cut a time to its date, and take any bytes for text.
func mayBeItem(f *change.Field, item *value.Type) bool {
	const floatDigits = 15 // a longer whole float may have lost digits
	given := f.Type
	switch {
	case given == change.TypeOf(item.Column), given == change.Text:
		return true
	case given == change.Float && item.Kind == value.Integer:
		return len(f.Value) <= floatDigits
	case given == change.Integer || given == change.Float || given == change.Decimal:
		return item.Kind.IsNumber() || item.Kind == value.JSON
	}
	return given == change.Boolean && item.Kind == value.JSON
}

func hasArray(c *transformv1.Change) bool {
	isArray := func(f *change.Field) bool { return f.Type == arrayType }
	return slices.ContainsFunc(c.Row, isArray) || slices.ContainsFunc(c.Before, isArray)
}

// RowJSON returns a row that a function gets or returns as a JSON object.
func RowJSON(row change.Row) []byte {
	shown := make(change.Row, len(row))
	for i, f := range row {
		shown[i] = withArrayAsJSON(f)
	}
	return shown.AppendJSON(nil)
}

// withArrayAsJSON returns an array as a field of JSON, and any other field as it is. An unreadable
// array has no items.
func withArrayAsJSON(f *change.Field) *change.Field {
	if f.Type != arrayType {
		return f
	}
	var list transformv1.Items
	_ = proto.Unmarshal(f.Value, &list)
	text := []byte{'['}
	for i, item := range list.Items {
		if i > 0 {
			text = append(text, ',')
		}
		text = change.AppendValue(text, withArrayAsJSON(item))
	}
	return &change.Field{Name: f.Name, Type: change.JSON, Value: append(text, ']')}
}
