package misfit

import (
	"bytes"
	"math"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/format/value"
)

// The deepest JSON that the servers accept.
const (
	MySQLJSONDepth   = 100
	MariaDBJSONDepth = 31
)

// exceedsDepth reports whether JSON has more levels of arrays and objects than limit.
func exceedsDepth(json []byte, limit int) bool {
	if bytes.Count(json, []byte("["))+bytes.Count(json, []byte("{")) <= limit {
		return false
	}
	depth, quoted := 0, false
	for i := 0; i < len(json) && depth <= limit; i++ {
		switch c := json[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '[' || c == '{':
			depth++
		case c == ']' || c == '}':
			depth--
		}
	}
	return depth > limit
}

// replaceNumbers returns JSON with other numbers, or nil if replace returns nil for all of them.
func replaceNumbers(json []byte, replace func(number []byte) []byte) (replaced []byte) {
	copied, quoted := 0, false
	for i := 0; i < len(json); i++ {
		switch c := json[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case !quoted && (c == '-' || c >= '0' && c <= '9'):
			end := len(json) - len(bytes.TrimLeft(json[i:], "0123456789.eE+-"))
			if other := replace(json[i:end]); other != nil {
				replaced, copied = append(append(replaced, json[copied:i]...), other...), end
			}
			i = end - 1
		}
	}
	if replaced == nil {
		return nil
	}
	return append(replaced, json[copied:]...)
}

// checkJSONNumbers finds the numbers that change on a server which stores them as doubles.
func checkJSONNumbers(json []byte, isInexact bool) (Cause, []byte) {
	overflows := false
	replacement := replaceNumbers(json, func(number []byte) []byte {
		digits, isNegative := bytes.CutPrefix(number, []byte("-"))
		stored, isChanged := storedNumber(digits, isNegative, isInexact)
		overflows = overflows || math.IsInf(stored, 0)
		if !isChanged {
			return nil
		}
		if isNegative {
			stored = -stored
		}
		return strconv.AppendFloat(nil, stored, 'e', -1, 64)
	})
	switch {
	case overflows:
		return InexactJSON, nil
	case replacement == nil:
		return Fits, json
	}
	return InexactJSON, replacement
}

// checkSignificantDigits puts the longer numbers of JSON in quotes. A number alone is JSON too.
func checkSignificantDigits(json []byte, limit int) (Cause, []byte) {
	replacement := replaceNumbers(json, func(number []byte) []byte {
		if len(number) <= limit {
			return nil
		}
		mantissa, _, _ := strings.Cut(strings.ToLower(string(number)), "e")
		if len(strings.Trim(strings.Replace(mantissa, ".", "", 1), "-0")) <= limit {
			return nil
		}
		return strconv.AppendQuote(nil, string(number))
	})
	if replacement == nil {
		return Fits, json
	}
	return TooManyDigits, replacement
}

// storedNumber returns the double that the server makes of a number without its sign, if that changes
// the number.
func storedNumber(digits []byte, isNegative, isInexact bool) (stored float64, isChanged bool) {
	const exactLength = 15 // any number of so many digits survives a double
	if len(digits) <= exactLength && !bytes.ContainsAny(digits, "eE") {
		return 0, false
	}
	text := string(digits)
	if n, err := strconv.ParseUint(text, 10, 64); err == nil && (!isNegative || n <= 1<<63) {
		return 0, false
	}
	number, err := value.Plain(value.Decimal).Parse(text)
	if err != nil {
		return 0, false
	}
	if stored = number.Float(); isInexact && stored != 0 && !math.IsInf(stored, 0) {
		stored = parseInexactly(text)
	}
	printed := value.Plain(value.Decimal).Read(strconv.FormatFloat(stored, 'e', -1, 64))
	isEqual, _ := value.Source{}.Equal(number, printed) // decimals always compare
	return stored, !isEqual
}

// InexactProbe is a number that a server with connectors.Limits.InexactDoubles changes in JSON.
const InexactProbe = "0.22107472315621246"

// parseInexactly reads a number without a sign as RapidJSON does with its normal precision: it
// collects 17 digits in a double, and scales that by a power of ten.
func parseInexactly(number string) float64 {
	const digitsMax, exponentMin = 17, -308
	mantissa, exponent, _ := strings.Cut(strings.ToLower(number), "e")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	power, _ := strconv.Atoi(exponent)
	var integer uint64
	digits := -1
	for ; whole != "" && integer <= (math.MaxUint64-uint64(whole[0]-'0'))/10; whole = whole[1:] {
		integer, digits = integer*10+uint64(whole[0]-'0'), digits+1
	}
	for ; whole == "" && fraction != "" && integer < 1<<53; fraction = fraction[1:] {
		if integer, power = integer*10+uint64(fraction[0]-'0'), power-1; integer > 0 {
			digits++
		}
	}
	v := float64(integer)
	for _, c := range whole {
		v = float64(v*10) + float64(c-'0') // the conversion prevents a fused operation
	}
	for _, c := range fraction[:max(0, min(len(fraction), digitsMax-digits))] {
		v, power = float64(v*10)+float64(c-'0'), power-1
	}
	scale := func(n int) float64 { // math.Pow10 is not exact
		f, _ := strconv.ParseFloat("1e"+strconv.Itoa(n), 64)
		return f
	}
	if power < exponentMin {
		v, power = v/scale(-exponentMin), power-exponentMin
	}
	if power < 0 {
		return v / scale(-power)
	}
	return v * scale(power)
}
