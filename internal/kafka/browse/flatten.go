package browse

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/millrace/millrace/internal/api"
)

// Flatten returns the members of a JSON document as fields with paths, in the order in which they are written, and
// numbers with all their digits.
func Flatten(doc []byte) []api.FieldValue {
	d := json.NewDecoder(bytes.NewReader(doc))
	d.UseNumber()
	f := flattener{d: d, out: []api.FieldValue{}}
	if err := f.value(""); err != nil && len(f.out) == 0 {
		f.out = append(f.out, api.FieldValue{Name: "value", After: new(cellOf(doc, cellMax))})
	}
	return f.out
}

type flattener struct {
	d   *json.Decoder
	out []api.FieldValue
}

func (f *flattener) add(path, kind string, c api.Cell) {
	if path == "" {
		path = "value"
	}
	if len(f.out) < fieldsMax {
		f.out = append(f.out, api.FieldValue{Name: path, Type: kind, After: &c})
	}
}

// value reads the next value and adds what is in it.
func (f *flattener) value(path string) error {
	t, err := f.d.Token()
	if err != nil {
		return err
	}
	switch x := t.(type) {
	case json.Delim:
		if x == '{' {
			return f.object(path)
		}
		return f.list(path)
	case string:
		f.add(path, "string", textCell(x, cellMax))
	case json.Number:
		f.add(path, "number", api.Cell{Text: x.String()})
	case bool:
		f.add(path, "boolean", api.Cell{Text: strconv.FormatBool(x)})
	default:
		f.add(path, "", api.Cell{Null: true})
	}
	return nil
}

func (f *flattener) object(path string) error {
	empty := true
	for f.d.More() {
		empty = false
		name, err := f.d.Token()
		if err != nil {
			return err
		}
		inner := fmt.Sprint(name)
		if path != "" {
			inner = path + "." + inner
		}
		if err := f.value(inner); err != nil {
			return err
		}
	}
	if empty {
		f.add(path, "object", api.Cell{Text: "{}"})
	}
	_, err := f.d.Token()
	return err
}

func (f *flattener) list(path string) error {
	n := 0
	for ; f.d.More(); n++ {
		if err := f.value(fmt.Sprintf("%s[%d]", path, n)); err != nil {
			return err
		}
	}
	if n == 0 {
		f.add(path, "list", api.Cell{Text: "[]"})
	}
	_, err := f.d.Token()
	return err
}
