package value

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/millrace/millrace/connectors/record"
)

// MismatchError says that an operation does not exist for two kinds.
type MismatchError struct {
	// Verb names the operation, as in "compare".
	Verb string
	A, B Kind
}

// Error names the kinds, and the conversions.
func (e *MismatchError) Error() string {
	return fmt.Sprintf("cannot %s %v and %v; convert one side with int(…), decimal(…, 2), string(…) or timestamp(…)",
		e.Verb, e.A, e.B)
}

// Common returns the type in which the source compares values of two types. It is mostly one of them.
func Common(a, b *Type) (*Type, error) {
	if a.Kind == Text && b.Kind == Text {
		return commonText(a, b)
	}
	first, second := a.Kind, b.Kind
	if b.Kind != Text && (a.Kind == Text || a.Kind < b.Kind) {
		a, b = b, a // now a is the type that may take the other
	}
	switch {
	case b.Kind == Text:
		return besideText(a, b)
	case a.Kind == Float && (b.Kind.IsNumber() || b.Kind == Boolean):
		return Plain(Float), nil
	case a.Kind.IsNumber() && (b.Kind.IsNumber() || b.Kind == Boolean):
		return a, nil
	case a.Kind == Instant && b.Kind != Instant && b.Kind.HasDay() && a.IsMySQL():
		return a.derived(DateTime), nil // MySQL compares what its clocks show
	case a.Kind.HasDay() && b.Kind.HasDay():
		return a, nil
	case a.Kind == Interval && b.Kind == Time:
		return a, nil
	case a.Kind == Label && b.Kind == Label && len(a.labels()) < len(b.labels()):
		return b, nil
	case a.Kind == b.Kind:
		return a, nil
	}
	return nil, &MismatchError{Verb: "compare", A: first, B: second}
}

// besideText returns the type in which a text is read beside a value of t.
func besideText(t, text *Type) (*Type, error) {
	isBits := t.Column != nil && t.Column.Family == record.FamilyBit
	switch {
	case t.Kind == Opaque:
		return nil, errOpaque
	case t.Kind == Null, isBits, !text.IsLiteral && (t.Kind.IsNumber() || t.Kind == Boolean):
		return nil, &MismatchError{Verb: "compare", A: t.Kind, B: Text}
	case t.Kind == Integer:
		return Plain(Decimal), nil
	case t.Kind == Float && !t.isPostgres():
		return Plain(Float), nil
	case t.Kind == Date && !t.isPostgres(), t.Kind == Instant && t.IsMySQL():
		return t.derived(DateTime), nil // only PostgreSQL drops the text's time of day
	}
	return t, nil
}

var errOpaque = errors.New("the source's rules for comparing this type are unknown; " +
	"compare its printed form with string(…)")

func commonText(a, b *Type) (*Type, error) {
	isVarchar := func(t *Type) bool { return t.Column != nil && t.Column.Family == record.FamilyVarchar }
	if b.IsLiteral || b.Collation == nil && a.Collation != nil {
		a, b = b, a // now b has the rules, if only one has any
	}
	if a.IsLiteral {
		return b, nil
	}
	if b.Collation.LowersCase() && !a.Collation.LowersCase() { // citext beside text is text
		b = b.OfFunction()
	}
	collation, err := commonCollation(a.Collation, b.Collation)
	if err != nil {
		return nil, err
	}
	// PostgreSQL compares char(n) with varchar as char(n), but with text as text.
	isPadded := a.IsPadded && (b.IsPadded || isVarchar(b)) || b.IsPadded && isVarchar(a)
	if collation == b.Collation && isPadded == b.IsPadded {
		return b, nil
	}
	if collation == a.Collation && isPadded == a.IsPadded {
		return a, nil
	}
	return &Type{Source: cmp.Or(a.Source, b.Source), Kind: Text, Collation: collation, IsPadded: isPadded}, nil
}

// Convert returns a value as one of the type. It makes the conversions that SQL makes without a
// cast, and prints any value as a Text. NULL stays NULL.
func (t *Type) Convert(v Value) (Value, error) {
	from := v.Kind()
	switch {
	case v.typ == t || from == Null:
		return v, nil
	case t.Kind == Text:
		return t.Parse(v.String())
	case from == Text:
		return t.Parse(v.text)
	case from.HasDay() && t.Kind.HasDay() && from != t.Kind:
		return t.convertDay(v)
	case t.Kind == Float && (from.IsNumber() || from == Boolean):
		return t.ofFloat(v.Float()), nil
	case t.Kind == Decimal && (from == Integer || from == Boolean):
		return t.ofDecimal(v.asDecimal(newDecimal())), nil
	case t.Kind == Integer && from == Boolean, t.Kind == Interval && from == Time:
		return Value{typ: t, n: v.n}, nil
	case from == t.Kind:
		v.typ = t
		return v, nil
	}
	return Value{}, fmt.Errorf("%v is not %v", from, t.Kind)
}

// Either returns the type of a choice between two values, as of SQL's CASE and COALESCE. A literal
// must be a constant; the other values only stand for their types. It returns nil if there is none.
func Either(a, b Value) *Type {
	// Between texts, PostgreSQL takes the type after ELSE.
	isPadded := b.typ.IsPadded || b.typ.IsLiteral && a.typ.IsPadded
	if a.typ.IsLiteral {
		a, b = b, a
	}
	x, y := a.typ, b.typ
	if x.Column != nil && y.Column != nil && x.Column.Type == y.Column.Type && x.Collation == y.Collation {
		return x
	}
	if y.IsLiteral && x.Kind != Text {
		return eitherLiteral(x, b.text)
	}
	common, err := Common(x, y)
	switch {
	case err != nil, x.Kind != y.Kind && (x.Kind == Text || y.Kind == Text || x.Kind == Boolean || y.Kind == Boolean):
		return nil
	case common.IsLiteral:
		return common
	case common.Kind == Text && isPadded:
		return &Type{Source: common.Source, Kind: Text, Collation: common.Collation, IsPadded: true}
	case common.Kind == Text:
		return common.OfText()
	case common.Kind == Float && (x.IsSingle || x.Kind != Float) && (y.IsSingle || y.Kind != Float):
		if x.Kind == y.Kind || x.isPostgres() || y.isPostgres() {
			return single
		}
	case x.Kind == Instant || y.Kind == Instant:
		return (&Type{Source: cmp.Or(x.Source, y.Source)}).derived(Instant)
	case common.Kind == Integer || common.Kind == Decimal:
		t := &Type{Kind: common.Kind}
		if x.Digits > 0 && y.Digits > 0 {
			t.Scale = max(x.Scale, y.Scale)
			t.Digits = max(x.Digits-x.Scale, y.Digits-y.Scale) + t.Scale
		}
		return t
	case common.Kind == Array:
		return nil
	}
	return common.derived(common.Kind)
}

// Chosen converts the result of a choice to t, which is the result of Either.
func (s Source) Chosen(t *Type, v Value) (Value, error) {
	v, err := t.Convert(v)
	if err != nil || v.Kind() != Decimal || !s.IsMySQL() {
		return v, err
	}
	// There the expression has one scale, on which that of a later quotient depends.
	v.text, v.n = "", max(v.n, int64(t.Scale))
	return v, nil
}

// eitherLiteral is Either for a text beside a type that is none. A text such as "unknown" beside a
// date makes both text.
func eitherLiteral(t *Type, text string) *Type {
	v, ok := t.parse(text)
	switch {
	case !ok && t.Kind.IsNumber(), t.Kind == JSON:
		return nil
	case !ok, t.Kind == Opaque, t.Kind == Label && !v.isMember(), t.Kind == Date && len(text) > len("2006-01-02"):
		return Plain(Text)
	case t.Kind == Decimal || t.Kind == Integer:
		return Either(t.Example(), v.Bounded())
	case t.Kind == DateTime || t.Kind == Instant || t.Kind == Time:
		return t.derived(t.Kind)
	}
	return t
}

// Bounded returns a constant Integer or Decimal with a type of just its digits. It returns other
// values as they are.
func (v Value) Bounded() Value {
	if v.Kind() == Integer || v.Kind() == Decimal {
		d := v.asDecimal(newDecimal())
		whole := max(1, int(d.NumDigits())+int(d.Exponent))
		v.typ = &Type{Kind: v.Kind(), Digits: whole + v.shownScale(), Scale: v.shownScale()}
	}
	return v
}
