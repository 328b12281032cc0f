package value

import (
	"errors"
	"math"

	"github.com/cockroachdb/apd/v3"
)

// Operator is an arithmetic operator.
type Operator uint8

// The operators. Add also joins texts.
const (
	Add Operator = iota
	Subtract
	Multiply
	Divide
	Remainder
)

var operatorVerbs = [...]string{
	Add: "add", Subtract: "subtract", Multiply: "multiply", Divide: "divide", Remainder: "divide",
}

// Apply computes a op b. The result is NULL if an operand is. Integers divide to an integer.
func (s Source) Apply(op Operator, a, b Value) (Value, error) {
	if a.Kind() == Null || b.Kind() == Null {
		return Value{}, nil
	}
	if a.typ.IsLiteral != b.typ.IsLiteral {
		a, b = readOperand(op, a, b), readOperand(op, b, a)
	}
	switch x, y := a.Kind(), b.Kind(); {
	case x == Integer && y == Integer:
		return applyInteger(op, a, b)
	case isExact(a) && isExact(b):
		return s.applyDecimal(op, a, b)
	case x.IsNumber() && y.IsNumber():
		return s.applyFloats(op, a, b)
	case op == Add && x == Bytes && y == Bytes:
		return Value{typ: Plain(Bytes), text: a.text + b.text}, nil
	case op == Add && (x == Text || y == Text):
		return concatenate(a, b)
	}
	return s.applyTimes(op, a, b)
}

// readOperand reads a literal as the type that the operator needs beside the other operand. A text
// that has no such reading stays text.
func readOperand(op Operator, v, other Value) Value {
	if !v.typ.IsLiteral {
		return v
	}
	var readings []*Type
	switch kind := other.Kind(); {
	case kind == Integer:
		readings = []*Type{Plain(Integer), Plain(Decimal)}
	case kind.IsNumber():
		readings = []*Type{other.typ}
	case op == Subtract && (kind.HasDay() || kind == Time):
		readings = []*Type{other.typ, Plain(Interval)}
	case kind.HasDay() || kind == Time || kind == Interval:
		readings = []*Type{Plain(Interval)}
	}
	for _, t := range readings {
		if read, ok := t.parse(v.text); ok {
			return read
		}
	}
	return v
}

func applyInteger(op Operator, a, b Value) (Value, error) {
	isSmall := func(v Value) bool { return v.decimal == nil && v.n == int64(int32(v.n)) }
	if (op == Divide || op == Remainder) && b.decimal == nil && b.n == 0 {
		return Value{}, ErrDivisionByZero
	}
	if isSmall(a) && isSmall(b) { // the result cannot overflow
		switch op {
		case Add:
			return OfInt(a.n + b.n), nil
		case Subtract:
			return OfInt(a.n - b.n), nil
		case Multiply:
			return OfInt(a.n * b.n), nil
		case Divide:
			return OfInt(a.n / b.n), nil
		case Remainder:
			return OfInt(a.n % b.n), nil
		}
	}
	if op == Divide {
		var scratchA, scratchB apd.Decimal
		return integerOf(quotient(a.asDecimal(&scratchA), b.asDecimal(&scratchB), 0, truncate))
	}
	v, err := Source{}.applyDecimal(op, a, b)
	if err != nil {
		return Value{}, err
	}
	return integerOf(v.decimal)
}

func (s Source) applyFloats(op Operator, a, b Value) (Value, error) {
	if (op == Divide || op == Remainder) && b.Float() == 0 && s.Dialect != "" {
		return s.divideByZero()
	}
	t := Plain(Float)
	if a.typ.IsSingle && b.typ.IsSingle && s.isPostgres() {
		t = single
	}
	return t.ofFloat(applyFloat(op, a.Float(), b.Float())), nil
}

var single = &Type{Kind: Float, IsSingle: true}

func applyFloat(op Operator, a, b float64) float64 {
	switch op {
	case Add:
		return a + b
	case Subtract:
		return a - b
	case Multiply:
		return a * b
	case Divide:
		return a / b
	default:
		return math.Mod(a, b)
	}
}

// concatenate joins a text with another one, or with a value that steps also know as text.
func concatenate(a, b Value) (Value, error) {
	for _, v := range [...]Value{a, b} {
		if kind := v.Kind(); kind.IsNumber() || kind == Boolean || kind == Bytes || kind == JSON || kind == Array {
			return Value{}, &MismatchError{Verb: operatorVerbs[Add], A: a.Kind(), B: b.Kind()}
		}
	}
	if a.typ.IsLiteral && b.typ.IsLiteral {
		return Value{typ: Literal, text: a.text + b.text}, nil
	}
	collation, err := commonCollation(a.typ.Collation, b.typ.Collation)
	if err != nil { // the text is right, and only its comparisons are in doubt
		collation = mixedCollation
	}
	t := a.typ
	if t.Collation != collation || t.IsLiteral {
		t = b.typ
	}
	if t.Collation != collation {
		t = &Type{Source: t.Source, Kind: Text, Collation: collation}
	}
	return Value{typ: t.OfFunction(), text: a.String() + b.String()}, nil
}

var errDaysOfMySQL = errors.New(`MySQL computes with the digits of a date; add duration("24h"), or write ` +
	"(timestamp(a) - timestamp(b)).getHours() / 24")

// applyTimes computes with dates, times and intervals.
func (s Source) applyTimes(op Operator, a, b Value) (Value, error) {
	first, second := a.Kind(), b.Kind()
	isPoint := func(v Value) bool { return v.Kind().HasDay() || v.Kind() == Time }
	if op == Add && !a.Kind().HasDay() && isPoint(b) || op == Multiply && b.Kind() == Interval {
		a, b = b, a
	}
	x, y, isSum := a.Kind(), b.Kind(), op == Add || op == Subtract
	switch {
	case isSum && x == Date && (y == Integer || y == Date) && s.IsMySQL():
		return Value{}, errDaysOfMySQL
	case op == Subtract && (x.HasDay() && y.HasDay() || x == Time && y == Time):
		a, b, err := inCommon(a, b)
		if err != nil {
			return Value{}, err
		}
		return s.subtractTimes(a, b)
	case isSum && x == Date && y == Integer:
		return s.addDays(op, a, b)
	case isSum && (isPoint(a) || x == Interval) && y == Interval, isSum && x.HasDay() && y == Time:
		if op == Subtract {
			b = negateInterval(b)
		}
		if x == Interval {
			return intervalOf(a.parts().plus(b.parts()))
		}
		return s.addInterval(a, b)
	case op == Multiply && x == Interval && y.IsNumber():
		return intervalOf(a.parts().times(b.Float()))
	}
	return Value{}, &MismatchError{Verb: operatorVerbs[op], A: first, B: second}
}

func negateInterval(v Value) Value {
	return Value{typ: Plain(Interval), months: -v.months, days: -v.days, n: -v.n}
}

func (s Source) addDays(op Operator, day, count Value) (Value, error) {
	days, err := Plain(Interval).ofParts(intervalParts{days: count.Float()})
	if op == Subtract {
		days = negateInterval(days)
	}
	var moved Value
	if err == nil {
		moved, err = s.addInterval(day, days)
	}
	if err != nil {
		return Value{}, err
	}
	return day.typ.derived(Date).Convert(moved)
}

// Negate returns -v for a number or an interval.
func (s Source) Negate(v Value) (Value, error) {
	switch v.Kind() {
	case Interval:
		return negateInterval(v), nil
	case Float:
		if v.typ.IsSingle && s.isPostgres() {
			return single.ofFloat(-v.Float()), nil
		}
		return OfFloat(-v.Float()), nil
	default:
		return s.Apply(Subtract, OfInt(0), v)
	}
}

// Bound returns the type of all results of a op b, given the type of one. It only adds the digits of
// an Integer or Decimal, so that a copy's column holds each result from its first row on.
func (s Source) Bound(op Operator, a, b, result *Type) *Type {
	isBounded := func(t *Type) bool { return t.Digits > 0 && (t.Kind == Integer || t.Kind == Decimal) }
	if result.Kind != Integer && result.Kind != Decimal {
		return result
	}
	wholeA, wholeB := a.Digits-a.Scale, b.Digits-b.Scale
	whole, scale := max(wholeA, wholeB)+1, max(a.Scale, b.Scale)
	switch op {
	case Multiply:
		whole, scale = wholeA+wholeB, a.Scale+b.Scale
	case Divide:
		whole, scale = wholeA+b.Scale+1, a.Scale+mysqlIncrement
	default:
	}
	switch isKnown := isBounded(a) && isBounded(b); {
	case result.Kind == Integer && isKnown:
		return &Type{Kind: Integer, Digits: min(whole, integerDigits)}
	case result.Kind == Integer:
		return AnyInteger
	case !isKnown, op == Divide && !s.IsMySQL(): // PostgreSQL chooses the scale of each quotient
		return Plain(Decimal)
	}
	scale = min(scale, s.scaleMax())
	return boundedDecimal(whole, scale, max(a.Digits, b.Digits))
}

// Parquet and Iceberg have decimals of portableDigits. The digits of a few factors add up to more,
// although hardly any result needs over portableWholeMin whole digits.
const portableDigits, portableWholeMin = 38, 18

// boundedDecimal returns the type for the results of operands with so many digits. It stays within
// portableDigits if they do. A step widens its column for a larger result.
func boundedDecimal(whole, scale, operandDigits int) *Type {
	if operandDigits <= portableDigits && portableDigits-scale >= portableWholeMin {
		whole = min(whole, portableDigits-scale)
	}
	return &Type{Kind: Decimal, Digits: whole + scale, Scale: scale}
}

// RoundedTo returns the type of Round's results for values of the type.
func (t *Type) RoundedTo(scale int) *Type {
	if t.Digits == 0 {
		return Plain(Decimal)
	}
	return boundedDecimal(t.Digits-t.Scale+1, scale, t.Digits-t.Scale+scale)
}
