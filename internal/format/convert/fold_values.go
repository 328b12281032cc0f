package convert

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"github.com/millrace/millrace/connectors/record"
)

// textDatum reads text as the column's.
func textDatum(c *record.Column, s string) record.Datum {
	if c.Family == record.FamilyEnum || c.Family == record.FamilySet {
		if d, err := named(c, s); err == nil {
			return d
		}
		// The schema may lack a label that PostgreSQL's enum got later. The target checks the label.
	}
	return record.Text([]byte(s))
}

// datum reads a field as the column's.
func (f *fields) datum(i int, c *record.Column) (record.Datum, error) {
	if isAbsent(f.values[i]) {
		return record.Datum{}, nil
	}
	if f.schema(i) != nil && f.values[i] != nil {
		if d, ok, err := timeDatum(c, f.schemas[i].Name, f.values[i]); ok {
			return d, err
		}
		if t := f.schemas[i].Type; c.Family == record.FamilyJSON &&
			(t == record.TypeArray || t == record.TypeMap || t == record.TypeStruct) {
			b, err := appendNested(nil, f.schemas[i], f.values[i])
			return record.Text(b), err
		}
	}
	return datumFrom(c, f.values[i])
}

// datumFrom reads a value as the column's.
func datumFrom(c *record.Column, v any) (record.Datum, error) {
	switch x := v.(type) {
	case nil:
		return record.Null(), nil
	case bool:
		if x {
			return record.Uint(1), nil
		}
		return record.Uint(0), nil
	case string:
		return textDatum(c, x), nil
	case []byte:
		return bytesDatum(c, x)
	case int64:
		return intDatum(c, x)
	case float64:
		if c.Family == record.FamilyFloat {
			return record.Float32(float32(x)), nil
		}
		return record.Float64(x), nil
	case json.Number:
		return numberDatum(c, x)
	case *record.Struct:
		switch c.Family {
		case record.FamilyGeometry:
			return geometryDatum(x)
		case record.FamilyNumeric:
			return variableDatum(x)
		default:
		}
	}
	b, err := json.Marshal(v)
	return record.Text(b), err
}

func intDatum(c *record.Column, n int64) (record.Datum, error) {
	switch c.Family {
	case record.FamilyDouble, record.FamilyFloat:
		return record.Float64(float64(n)), nil
	case record.FamilyBigInt:
		if c.Unsigned {
			return record.Uint(uint64(n)), nil
		}
	default:
	}
	return record.Int(n), nil
}

func bytesDatum(c *record.Column, b []byte) (record.Datum, error) {
	switch c.Family {
	case record.FamilyDecimal:
		return record.Text(record.AppendDecimal(nil, b, c.Scale)), nil
	case record.FamilyBit:
		var n [8]byte
		if copy(n[:], b) < len(bytes.TrimRight(b, "\x00")) {
			return record.Datum{}, fmt.Errorf("the value has %d bits, but at most 64 are supported", 8*len(b))
		}
		return record.Uint(binary.LittleEndian.Uint64(n[:])), nil
	case record.FamilyBits:
		text := make([]byte, 0, 8*len(b))
		for _, x := range slices.Backward(b) { // the lowest comes first
			text = fmt.Appendf(text, "%08b", x)
		}
		for c.Length > 0 && len(text) > c.Length && text[0] == '0' { // what fills up the highest
			text = text[1:]
		}
		return record.Text(text), nil
	default:
		return record.Bytes(b), nil
	}
}

const zonedTimestamp = "io.debezium.time.ZonedTimestamp"

// variableDecimal is Debezium's type for decimals without a declared precision.
const variableDecimal = "io.debezium.data.VariableScaleDecimal"

func variableDatum(s *record.Struct) (record.Datum, error) {
	f := objectFrom(s)
	unscaled, ok := f.get("value").([]byte)
	scale := f.number("scale")
	if !ok || scale < -scaleMax || scale > scaleMax {
		return record.Datum{}, fmt.Errorf("a decimal has no value, or the invalid scale %d", scale)
	}
	digits := record.AppendDecimal(nil, unscaled, int(max(scale, 0)))
	if string(digits) != "0" && scale < 0 { // 1200 may be 12 hundreds
		digits = append(digits, bytes.Repeat([]byte("0"), int(-scale))...)
	}
	return record.Text(digits), nil
}

func geometryDatum(s *record.Struct) (record.Datum, error) {
	f := objectFrom(s)
	wkb, ok := f.get("wkb").([]byte)
	srid := f.number("srid")
	if !ok || srid < 0 || srid > math.MaxUint32 {
		return record.Datum{}, fmt.Errorf("a geometry lacks the field wkb")
	}
	return record.Bytes(append(binary.LittleEndian.AppendUint32(nil, uint32(srid)), wkb...)), nil
}
