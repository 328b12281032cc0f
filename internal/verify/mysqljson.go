package verify

import (
	"context"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// roundsJSON reports whether a server of MySQL reads the doubles in JSON inexactly, as 8.0 does.
func (p Place) roundsJSON(ctx context.Context) (bool, error) {
	const probe = "0.22107472315621246"
	read, err := p.value(ctx, "SELECT JSON_EXTRACT('"+probe+"', '$')")
	return read != probe, err
}

// jsonToken matches a string or a number of JSON.
var jsonToken = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?`)

// roundJSON changes the doubles in a JSON text as such a server does. Numbers with more digits than
// a double stay, so that their loss remains a difference.
func roundJSON(text []byte) []byte {
	return jsonToken.ReplaceAllFunc(text, func(token []byte) []byte {
		number := string(token)
		exact, err := strconv.ParseFloat(number, 64)
		if err != nil || significant(number) != significant(strconv.FormatFloat(exact, 'e', -1, 64)) {
			return token
		}
		if _, err := strconv.ParseUint(strings.TrimPrefix(number, "-"), 10, 64); err == nil && exact >= math.MinInt64 {
			return token
		}
		read := parseInexactly(strings.TrimPrefix(number, "-"))
		if exact == 0 || math.IsInf(read, 0) || math.IsNaN(read) {
			return token
		}
		return strconv.AppendFloat(nil, math.Copysign(read, exact), 'e', -1, 64)
	})
}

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
