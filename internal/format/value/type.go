package value

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// Kind groups the types that parse, compare and compute alike.
type Kind uint8

// The kinds of values.
const (
	Null Kind = iota
	Boolean
	Integer
	Decimal
	Float
	// Text includes MySQL's ENUM and SET, which compare by their names.
	Text
	Bytes
	Date
	Time
	// DateTime is a time without a zone, and Instant a time with one.
	DateTime
	Instant
	Interval
	// Label is an enum of PostgreSQL, or another type of the user. Equal values have equal texts.
	Label
	UUID
	// Address is an IP address or network.
	Address
	JSON
	Array
	// Opaque is a type whose values have several spellings, such as a range. It is only passed on.
	Opaque
)

var kindNames = [...]string{
	Null: "NULL", Boolean: "true or false", Integer: "an integer", Decimal: "a decimal", Float: "a float", Text: "text",
	Bytes: "bytes", Date: "a date", Time: "a time of day", DateTime: "a time without a zone", Instant: "a timestamp",
	Interval: "an interval", Label: "an enum", UUID: "a UUID", Address: "an IP address", JSON: "JSON",
	Array: "an array", Opaque: "a value of a special type",
}

// String names the kind for messages, with its article.
func (k Kind) String() string { return kindNames[k] }

// Noun is String without the article.
func (k Kind) Noun() string { return strings.TrimPrefix(strings.TrimPrefix(k.String(), "a "), "an ") }

// IsNumber reports whether the kind is Integer, Decimal or Float.
func (k Kind) IsNumber() bool { return k == Integer || k == Decimal || k == Float }

// HasDay reports whether the kind is Date, DateTime or Instant.
func (k Kind) HasDay() bool { return k == Date || k == DateTime || k == Instant }

// Type has the rules of a column or a computed value. It never changes.
type Type struct {
	Source
	Kind Kind
	// Digits bounds the digits of an Integer or Decimal, and Scale those of its fraction. Digits is 0
	// if there is no bound.
	Digits, Scale int
	// IsSingle marks a Float of 32 bits.
	IsSingle bool
	// IsPadded marks char(n), whose trailing blanks are no part of the value.
	IsPadded bool
	// IsLiteral marks a text that an expression contains. It takes the type of the value beside it.
	IsLiteral bool
	// Collation compares a Text. It is nil for bytes.
	Collation *Collation
	// Item is the type of an Array's items.
	Item *Type
	// Column is the declaration that the type comes from. It is nil for a computed value.
	Column *record.Column

	// computed is the result of OfText, which a mapping needs for each row. It may be nil.
	computed *Type
}

// plainTypes has a type without further rules for each kind.
var plainTypes = func() (types [Opaque + 1]*Type) {
	for kind := range types {
		types[kind] = &Type{Kind: Kind(kind)}
	}
	types[Array].Item = types[Text]
	return types
}()

// Literal is the type of a text in an expression.
var Literal = &Type{Kind: Text, IsLiteral: true}

// AnyInteger is the type of a computed integer. Unlike the plain type, it bounds the digits.
var AnyInteger = &Type{Kind: Integer, Digits: integerDigits}

// Plain returns the type of a kind without bounds, collation or zone.
func Plain(kind Kind) *Type { return plainTypes[kind] }

// derived returns the type of a value that is computed from one of t.
func (t *Type) derived(kind Kind) *Type {
	if t.Source == (Source{}) {
		return Plain(kind)
	}
	return &Type{Source: t.Source, Kind: kind}
}

// OfFunction returns the type of a text that a function or a concatenation makes from a value of t.
// It keeps the collation, but PostgreSQL makes plain text of citext.
func (t *Type) OfFunction() *Type {
	if t.Collation.LowersCase() {
		return &Type{Source: t.Source, Kind: Text, Collation: CollationNamed(t.Collation.name)}
	}
	return t.OfText()
}

// OfText returns the type of a text that is made from a value of t. It keeps the collation.
func (t *Type) OfText() *Type {
	if t.computed != nil {
		return t.computed
	}
	if t.Kind == Text && t.Column == nil && !t.IsLiteral && !t.IsPadded {
		return t
	}
	return &Type{Source: t.Source, Kind: Text, Collation: t.Collation}
}

var kindsOfFamilies = map[record.Family]Kind{
	record.FamilyTinyInt: Integer, record.FamilySmallInt: Integer, record.FamilyMediumInt: Integer,
	record.FamilyInt: Integer, record.FamilyBigInt: Integer, record.FamilyBit: Integer, record.FamilyYear: Integer,
	record.FamilyDecimal: Decimal, record.FamilyNumeric: Decimal, record.FamilyFloat: Float, record.FamilyDouble: Float,
	record.FamilyChar: Text, record.FamilyVarchar: Text, record.FamilyText: Text, record.FamilyEnum: Text,
	record.FamilySet: Text, record.FamilyBinary: Bytes, record.FamilyVarbinary: Bytes, record.FamilyBlob: Bytes,
	record.FamilyGeometry: Bytes, record.FamilyVector: Bytes, record.FamilyJSON: JSON, record.FamilyDate: Date,
	record.FamilyTime: Time, record.FamilyDateTime: DateTime, record.FamilyTimestamp: Instant,
	record.FamilyInstant: Instant, record.FamilyBoolean: Boolean, record.FamilyInterval: Interval,
	record.FamilyLabel: Label, record.FamilyUUID: UUID, record.FamilyArray: Array, record.FamilyBits: Label,
	record.FamilyTimeZoned: Opaque, record.FamilyXML: Opaque, record.FamilyUnknown: Label,
}

// kindsOfNames has the types whose family does not tell their kind.
var kindsOfNames = map[string]Kind{
	"": Text, "bpchar": Text, "citext": Text, "uuid": UUID,
	"inet": Address, "cidr": Address, "inet4": Address, "inet6": Address,
	"macaddr": Opaque, "macaddr8": Opaque, "pg_lsn": Opaque, "tsvector": Opaque, "tsquery": Opaque,
	"int4range": Opaque, "int8range": Opaque, "numrange": Opaque, "tsrange": Opaque, "tstzrange": Opaque,
	"daterange": Opaque, "int4multirange": Opaque, "int8multirange": Opaque, "nummultirange": Opaque,
	"tsmultirange": Opaque, "tstzmultirange": Opaque, "datemultirange": Opaque,
	"line": Opaque, "lseg": Opaque, "box": Opaque, "path": Opaque, "circle": Opaque,
}

var digitsOfFamilies = map[record.Family]int{
	record.FamilyTinyInt: 3, record.FamilySmallInt: 5, record.FamilyMediumInt: 8, record.FamilyInt: 10,
	record.FamilyBigInt: integerDigits, record.FamilyBit: integerDigits, record.FamilyYear: 4,
}

// integerDigits bounds the digits of all integers, also unsigned ones.
const integerDigits = 20

// TypeOf returns the type of a column of a source. The column must not change afterwards.
func TypeOf(s Source, c *record.Column) *Type {
	declared := *c
	name, _, _ := strings.Cut(strings.TrimPrefix(c.Type, "pg_catalog."), "(")
	if c.Family == record.FamilyUnknown && len(c.Values) == 0 {
		// A reader of Canal JSON takes some of PostgreSQL's names, such as money, for unknown ones.
		declared = record.ParsePostgresType(strings.TrimPrefix(c.Type, "pg_catalog."))
	}
	if strings.HasSuffix(name, ".citext") {
		name = "citext"
	}
	t := &Type{Source: s, Kind: kindsOfFamilies[declared.Family], Column: c}
	mayBeSpecial := t.Kind == Label && len(c.Values) == 0 || declared.Family == record.FamilyChar
	if kind, ok := kindsOfNames[name]; ok && mayBeSpecial {
		t.Kind = kind
	}
	switch t.Kind {
	case Integer:
		t.Digits = digitsOfFamilies[declared.Family]
	case Decimal:
		if declared.Family == record.FamilyDecimal && declared.Length > 0 {
			t.Digits, t.Scale = max(declared.Length, declared.Scale), declared.Scale
		}
	case Float:
		t.IsSingle = declared.Family == record.FamilyFloat || name == "real"
	case Text:
		// MySQL has removed the padding already, and its collations decide about a literal's blanks.
		t.IsPadded = !s.IsMySQL() && slices.Contains([]string{"char", "character", "bpchar"}, name)
		t.Collation = CollationNamed(c.Collation)
		if name == "citext" {
			t.Collation = caseFolding(c.Collation)
		}
		t.computed = t.OfText()
	case Array:
		item := record.ParsePostgresType(strings.TrimSuffix(c.Type, "[]"))
		if c.Items != nil {
			item = *c.Items
		}
		item.Collation = c.Collation
		t.Item = TypeOf(s, &item)
		if strings.HasSuffix(item.Type, "box") { // its items are separated by semicolons
			t.Kind = Opaque
		}
	default:
	}
	return t
}

// labels returns the members of a Label in their order, or nil if they are unknown.
func (t *Type) labels() []string {
	if t.Column == nil {
		return nil
	}
	return t.Column.Values
}

// IsFlag reports whether the type is one that MySQL uses for true and false.
func (t *Type) IsFlag() bool {
	return t.Column != nil && (strings.HasPrefix(t.Column.Type, "tinyint") || t.Column.Type == "bit(1)")
}

// The largest decimal of MySQL. A larger bound would be of no use in a copy.
const (
	declaredDigitsMax = 65
	declaredScaleMax  = 30
)

var declarations = map[Kind]string{
	Boolean: "boolean", Integer: "bigint", Decimal: "numeric", Float: "double", Bytes: "longblob", Date: "date",
	Time: "time(6)", DateTime: "datetime(6)", Instant: "timestamp(6) with time zone", Interval: "interval",
	UUID: "uuid", JSON: "json",
}

// Declare returns a nullable column that holds the type's values.
func (t *Type) Declare(name string) record.Column {
	var c record.Column
	switch isBounded := t.Digits > 0 && t.Digits <= declaredDigitsMax && t.Scale <= declaredScaleMax; {
	case t.Column != nil:
		c = *t.Column
		c.Added, c.HasDefault, c.Filled = false, false, nil
	case t.Kind == Decimal && isBounded:
		c = record.ParseCanalType(fmt.Sprintf("decimal(%d,%d)", t.Digits, t.Scale))
	case t.IsSingle:
		c = record.ParseCanalType("float")
	case t.Kind == Instant:
		c = record.ParsePostgresType(declarations[Instant])
	case declarations[t.Kind] != "":
		c = record.ParseCanalType(declarations[t.Kind])
	default:
		c = record.ParseCanalType("longtext")
		c.Collation = t.Collation.Name()
	}
	c.Name, c.Nullable = name, true
	return c
}

var examples = map[Kind]string{
	Boolean: "true", Date: "2000-01-02", Time: "01:00:00", DateTime: "2000-01-02T01:00:00",
	Instant: "2000-01-02T01:00:00Z", Interval: "PT1S", UUID: "00000000-0000-0000-0000-000000000001",
	Address: "192.0.2.1", JSON: "{}", Array: "{}",
}

// Example returns a value of the type that is not zero. An operation that fails for it fails for
// the type.
func (t *Type) Example() Value {
	text, ok := examples[t.Kind]
	if labels := t.labels(); len(labels) > 0 {
		text = labels[0]
	} else if !ok {
		text = "1"
	}
	return t.Read(text)
}
