package smt

import (
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/record"
)

// numeral is what Java's BigDecimal reads and Kafka Connect takes for a number.
var numeral = regexp.MustCompile(`^[+-]?(\d+\.?|\d*\.\d+|\d+\.\d*)([eE][+-]?\d{1,3})?$`)

const numeralMax = 400 // bytes; what is longer stays text

// literal reads a text as Kafka Connect's Values.parseString does, which gives it a type. Arrays and maps stay text.
func literal(text string) (*record.Schema, any) {
	word := strings.TrimSpace(text)
	switch word {
	case "null":
		return nil, nil
	case "true", "false":
		return &record.Schema{Type: record.TypeBoolean}, word == "true"
	case "":
		return &record.Schema{Type: record.TypeString}, text
	}
	if s, v := temporal(word); s != nil {
		return s, v
	}
	if first := word[0]; len(word) <= numeralMax && numeral.MatchString(word) && first != '.' {
		if s, v := numberOf(word); s != nil {
			return s, v
		}
	}
	return &record.Schema{Type: record.TypeString}, text
}

func temporal(word string) (*record.Schema, any) {
	if t, err := time.Parse("2006-01-02", word); err == nil {
		return &record.Schema{Type: record.TypeInt32, Name: record.LogicalDate, Version: 1}, t.Unix() / 86400
	}
	if t, err := time.Parse("15:04:05.000Z", word); err == nil {
		ms := t.Sub(t.Truncate(24 * time.Hour)).Milliseconds()
		return &record.Schema{Type: record.TypeInt32, Name: record.LogicalTime, Version: 1}, ms
	}
	if t, err := time.Parse("2006-01-02T15:04:05.000Z", word); err == nil {
		return &record.Schema{Type: record.TypeInt64, Name: record.LogicalTimestamp, Version: 1}, t.UnixMilli()
	}
	return nil, nil
}

// numberOf gives a number the smallest type that holds it; nil: none does.
func numberOf(word string) (*record.Schema, any) {
	n, ok := new(big.Rat).SetString(word)
	if !ok {
		return nil, nil
	}
	if n.IsInt() && n.Num().IsInt64() {
		i := n.Num().Int64()
		t := record.TypeInt64
		switch {
		case i == int64(int8(i)):
			t = record.TypeInt8
		case i == int64(int16(i)):
			t = record.TypeInt16
		case i == int64(int32(i)):
			t = record.TypeInt32
		}
		return &record.Schema{Type: t}, i
	}
	if !strings.ContainsAny(word, ".eE") {
		return &record.Schema{
			Type: record.TypeBytes, Name: record.LogicalDecimal, Version: 1, Params: [][2]string{{"scale", "0"}},
		}, twosComplement(n.Num())
	}
	if f, _ := n.Float32(); !math.IsInf(float64(f), 0) {
		return &record.Schema{Type: record.TypeFloat}, shortest(f)
	}
	if f, _ := n.Float64(); !math.IsInf(f, 0) {
		return &record.Schema{Type: record.TypeDouble}, f
	}
	return nil, nil
}

// shortest is the shortest decimal that is a float, as text and JSON write it, also where no schema says that it is one: 1.1, not 1.100000023841858.
func shortest(f float32) float64 {
	v, _ := strconv.ParseFloat(strconv.FormatFloat(float64(f), 'g', -1, 32), 64) // infinity has no other text
	return v
}

// twosComplement is an integer in the fewest bytes, the highest first.
func twosComplement(n *big.Int) []byte {
	size := n.BitLen()/8 + 1
	if n.Sign() >= 0 {
		return n.FillBytes(make([]byte, size))
	}
	if low := new(big.Int).Neg(n); low.TrailingZeroBits() == uint(n.BitLen()-1) && n.BitLen()%8 == 0 {
		size-- // -128 fits one byte
	}
	return new(big.Int).Add(n, new(big.Int).Lsh(big.NewInt(1), uint(8*size))).FillBytes(make([]byte, size))
}
