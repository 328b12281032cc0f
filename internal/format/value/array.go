package value

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// Items returns the items of an Array. Those of an array with several dimensions are arrays.
func (v Value) Items() (items []Value, err error) {
	// Formats with a schema have arrays as JSON. PostgreSQL's text starts with [ only for its bounds.
	if strings.HasPrefix(v.text, "[") && !strings.HasSuffix(v.text, "}") {
		return v.jsonItems()
	}
	err = record.PostgresArray([]byte(v.text), func(text []byte, isNull, isNested bool) error {
		switch {
		case isNull:
			items = append(items, Value{})
		case isNested:
			items = append(items, Value{typ: v.typ, text: string(text)})
		default:
			items = append(items, v.typ.Item.readItem(string(text)))
		}
		return nil
	})
	return items, err
}

// readItem converts an item from PostgreSQL's text to the form that functions get.
func (t *Type) readItem(text string) Value {
	switch t.Kind {
	case Bytes:
		if b, err := hex.DecodeString(strings.TrimPrefix(text, `\x`)); err == nil {
			return Value{typ: t, text: string(b)}
		}
	case Integer:
		if t.Column != nil && t.Column.Family == record.FamilyBit {
			if n, err := strconv.ParseUint(text, 2, 64); err == nil {
				return OfUint(n)
			}
		}
	case Decimal:
		text = currencySigns.Replace(text)
	default:
	}
	if v, ok := t.parse(text); ok {
		return v
	}
	return t.Read(text)
}

// currencySigns removes the signs and separators that PostgreSQL prints in money.
var currencySigns = strings.NewReplacer("$", "", ",", "")

func (v Value) jsonItems() ([]Value, error) {
	var list []json.RawMessage
	if err := json.Unmarshal([]byte(v.text), &list); err != nil {
		return nil, errors.New("the value is not an array")
	}
	items := make([]Value, len(list))
	for i, raw := range list {
		var text string
		var b []byte
		switch item := v.typ.Item; {
		case string(raw) == "null":
		case item.Kind == JSON:
			items[i] = item.Read(string(raw))
		case raw[0] == '[':
			items[i] = Value{typ: v.typ, text: string(raw)}
		case item.Kind == Bytes && json.Unmarshal(raw, &b) == nil:
			items[i] = OfBytes(b)
		case json.Unmarshal(raw, &text) == nil:
			items[i] = item.readItem(text)
		default:
			items[i] = item.readItem(string(raw))
		}
	}
	return items, nil
}

var arrayEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// OfItems returns an Array of the type, in the text that PostgreSQL prints.
func (t *Type) OfItems(items []Value) (Value, error) {
	texts := make([]string, len(items))
	for i, item := range items {
		if item.Kind() == Null {
			texts[i] = "NULL"
			continue
		}
		if item.Kind() == Array {
			texts[i] = item.text
			continue
		}
		item, err := t.Item.Convert(item)
		if err != nil {
			return Value{}, err
		}
		text := t.Item.printItem(item)
		if text == "" || strings.EqualFold(text, "NULL") || strings.ContainsAny(text, "{},\"\\ \t\n\r\v\f") {
			text = `"` + arrayEscapes.Replace(text) + `"`
		}
		texts[i] = text
	}
	return Value{typ: t, text: "{" + strings.Join(texts, ",") + "}"}, nil
}

// printItem reverses readItem.
func (t *Type) printItem(v Value) string {
	switch text := v.String(); {
	case t.Kind == Boolean:
		return text[:1]
	case t.Kind == Bytes:
		return `\x` + hex.EncodeToString([]byte(text))
	case t.Kind == DateTime || t.Kind == Instant:
		if v.isInfinite() {
			return text
		}
		clock, isBC := strings.CutSuffix(Value{typ: Plain(DateTime), n: v.n}.String(), " BC")
		if text = strings.Replace(clock, "T", " ", 1); t.Kind == Instant {
			text += "+00"
		}
		if isBC {
			text += " BC"
		}
		return text
	case t.Column != nil && t.Column.Family == record.FamilyBit:
		bits := strconv.FormatUint(v.Uint(), 2)
		return strings.Repeat("0", max(0, t.Column.Length-len(bits))) + bits
	default:
		return text
	}
}
