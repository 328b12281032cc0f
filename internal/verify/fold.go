package verify

import (
	"bytes"
	"encoding/json"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// foldFloat writes a number in the shortest way; single: one of both sides has but seven digits.
func foldFloat(single bool) func([]byte) []byte {
	bits := 64
	if single {
		bits = 32
	}
	return func(text []byte) []byte {
		v, err := strconv.ParseFloat(string(text), 64)
		if err != nil {
			return text
		}
		if single {
			v = float64(float32(v))
		}
		if v == 0 {
			v = 0 // as -0
		}
		return strconv.AppendFloat(nil, v, 'g', -1, bits)
	}
}

// foldZeroDate writes a zero date as the sql sink writes it into a key of PostgreSQL.
func foldZeroDate(text []byte) []byte {
	if len(bytes.Trim(text, "0-: ")) == 0 {
		return []byte("-infinity")
	}
	return text
}

// momentEnd matches a fraction's last zeros, and the zone UTC.
var momentEnd = regexp.MustCompile(`(:\d\d(?:\.\d*[1-9])?)(?:\.?0+)?(?:\+00)?( BC)?$`)

// foldMoment writes the text of a time in UTC without its zone, and without needless zeros.
func foldMoment(text []byte) []byte { return momentEnd.ReplaceAll(text, []byte("$1$2")) }

var span = regexp.MustCompile(`^PT(?:(-?\d+)H)?(?:(-?\d+)M)?(?:(-?[\d.]+)S)?$`)

// foldSpan writes PostgreSQL's interval, as ISO 8601 has it, as MySQL writes its TIME: 30:01:02.5.
func foldSpan(text []byte) []byte {
	m := span.FindSubmatch(text)
	if m == nil {
		return text
	}
	sign, part := "", [3]string{}
	for i := range part {
		digits, minus := strings.CutPrefix(string(m[i+1]), "-")
		if minus {
			sign = "-"
		}
		if whole, _, _ := strings.Cut(digits, "."); len(whole) < 2 {
			digits = strings.Repeat("0", 2-len(whole)) + digits
		}
		part[i] = digits
	}
	return []byte(sign + strings.Join(part[:], ":"))
}

// foldJSON writes JSON with sorted names, without blanks, and numbers in one way.
func foldJSON(text []byte) []byte {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	var v any
	if d.Decode(&v) != nil || len(bytes.TrimSpace(text[d.InputOffset():])) > 0 {
		return text
	}
	out, err := json.Marshal(foldNumbers(v))
	if err != nil {
		return text
	}
	return out
}

func foldNumbers(v any) any {
	switch v := v.(type) {
	case json.Number:
		// Some databases keep all digits, others a double.
		f, err := v.Float64()
		if _, whole := strconv.ParseInt(v.String(), 10, 64); err != nil || whole == nil || math.IsInf(f, 0) {
			return v
		}
		if exact := significant(v.String()); exact != significant(strconv.FormatFloat(f, 'e', -1, 64)) {
			return []any{f, exact} // a double has lost some of these digits
		}
		if f == math.Trunc(f) && math.Abs(f) < 1<<53 {
			return json.Number(strconv.FormatInt(int64(f), 10))
		}
		return f
	case []any:
		for i := range v {
			v[i] = foldNumbers(v[i])
		}
	case map[string]any:
		for k := range v {
			v[k] = foldNumbers(v[k])
		}
	}
	return v
}

// significant returns the digits of a number, without the zeros at both ends.
func significant(number string) string {
	mantissa, _, _ := strings.Cut(strings.ToLower(number), "e")
	return strings.Trim(strings.ReplaceAll(mantissa, ".", ""), "-0")
}

// foldGeometry writes MySQL's form as the sql sink writes it to PostgreSQL.
func foldGeometry(b []byte) []byte {
	wkb, err := record.EWKB(b)
	if err != nil {
		return b
	}
	return wkb
}

// foldVector writes a vector as foldItems does a list.
func foldVector(b []byte) []byte {
	out := []byte("[")
	for i := 0; i+4 <= len(b); i += 4 {
		if i > 0 {
			out = append(out, ',')
		}
		bits := uint32(b[i]) | uint32(b[i+1])<<8 | uint32(b[i+2])<<16 | uint32(b[i+3])<<24
		out = strconv.AppendFloat(out, float64(math.Float32frombits(bits)), 'g', -1, 32)
	}
	return append(out, ']')
}

// foldItems writes an array of PostgreSQL's, or one of JSON, as folded elements between brackets.
func foldItems(text []byte, fold func(string) string) []byte {
	if len(text) > 0 && text[0] == '[' && !bytes.Contains(text, []byte("]={")) {
		var list []any
		d := json.NewDecoder(bytes.NewReader(text))
		d.UseNumber()
		if d.Decode(&list) != nil {
			return text
		}
		return appendList(nil, list, fold)
	}
	out := []byte("[")
	err := record.PostgresArray(text, func(element []byte, null, nested bool) error {
		if len(out) > 1 {
			out = append(out, ',')
		}
		switch {
		case null:
			out = append(out, "NULL"...)
		case nested:
			out = append(out, foldItems(element, fold)...)
		default:
			out = append(out, fold(string(element))...)
		}
		return nil
	})
	if err != nil {
		return text
	}
	return append(out, ']')
}

func appendList(dst []byte, list []any, fold func(string) string) []byte {
	dst = append(dst, '[')
	for i, v := range list {
		if i > 0 {
			dst = append(dst, ',')
		}
		switch v := v.(type) {
		case nil:
			dst = append(dst, "NULL"...)
		case []any:
			dst = appendList(dst, v, fold)
		case string:
			dst = append(dst, fold(v)...)
		case json.Number:
			dst = append(dst, fold(v.String())...)
		case bool:
			dst = append(dst, "ft"[b2i(v)])
		default:
			b, _ := json.Marshal(v) // came out of JSON
			dst = append(dst, b...)
		}
	}
	return append(dst, ']')
}

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}

// foldElement is escapeElement that also writes numbers in one way.
func foldElement(s string) string {
	if plain.MatchString(s) && strings.Contains(s, ".") {
		s = strings.TrimRight(strings.TrimRight(s, "0"), ".")
	}
	return escapeElement(s)
}

// escapeElement writes an element so that it cannot be taken for several, for none or for NULL.
func escapeElement(s string) string {
	switch s {
	case "":
		return `\EMPTY`
	case "NULL":
		return `\NULL`
	}
	return strings.NewReplacer(`\`, `\\`, ",", `\,`, "[", `\[`, "]", `\]`).Replace(s)
}
