package mapping

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"cel.dev/cel-go/common/decls"
	"cel.dev/cel-go/common/functions"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"

	"github.com/millrace/millrace/internal/format/value"
)

// This file lets the functions of the language take typed values and NULL.

// celFunction returns a function as CEL has it, for operands of CEL's types.
func celFunction(declaration *decls.FunctionDecl) operation {
	name := declaration.Name()
	bindings, _ := declaration.Bindings() // the environment has checked them
	f := &functions.Overload{}
	if at := slices.IndexFunc(bindings, func(o *functions.Overload) bool { return o.Operator == name }); at >= 0 {
		f = bindings[at]
	}
	return func(_ *binding, a, b, c ref.Val) ref.Val {
		a, b, c = native(a), native(b), native(c)
		switch {
		case f.OperandTrait != 0 && !a.Type().HasTrait(f.OperandTrait):
		case b == nil && f.Unary != nil:
			return f.Unary(a)
		case b != nil && c == nil && f.Binary != nil:
			return f.Binary(a, b)
		case f.Function != nil:
			return f.Function(operandList(a, b, c)...)
		}
		return types.NewErr("no such overload: %s(…) does not take %s", name, describe(a))
	}
}

// operandList returns the operands that a call has.
func operandList(a, b, c ref.Val) []ref.Val {
	return slices.DeleteFunc([]ref.Val{a, b, c}, func(v ref.Val) bool { return v == nil })
}

// typedFunction gets the typed first operand of a function. It returns nil to leave the call to own,
// which is CEL's function.
type typedFunction func(in *binding, v value.Value, b, c ref.Val, own operation) ref.Val

// typedFunctions are the functions whose result depends on a type that CEL lacks.
var typedFunctions = map[string]typedFunction{
	"string": toString, "int": toInteger, "uint": toInteger, "bytes": toBytes, "timestamp": toTimestamp,
	"duration": toDuration, "date": toDate, "decimal": toDecimal,
	"contains": finder(strings.Contains), "startsWith": finder(strings.HasPrefix), "endsWith": finder(strings.HasSuffix),
	"trim": keepCollation, "lowerAscii": keepCollation, "upperAscii": keepCollation, "substring": keepCollation,
	"replace": replaceText, "split": keepCollation,
	"getFullYear": dayField(0, 0), "getMonth": dayField(1, -1), "getDate": dayField(2, 0),
	"getDayOfMonth": dayField(2, -1),
	"getDayOfWeek":  calendarField, "getDayOfYear": calendarField, "getHours": hours, "getMinutes": timeField,
	"getSeconds": timeField, "getMilliseconds": timeField,
}

// function returns a call's operation. As in SQL, the result is NULL if an operand is.
func function(declaration *decls.FunctionDecl) operation {
	own, typedCall := celFunction(declaration), typedFunctions[declaration.Name()]
	switch declaration.Name() {
	case "type", "fail": // their answer to NULL is no NULL
		return own
	case "matches":
		typedCall = matcher()
	}
	return func(in *binding, a, b, c ref.Val) ref.Val {
		if a == types.NullValue || b == types.NullValue || c == types.NullValue {
			return types.NullValue
		}
		if typedCall != nil {
			if v, ok := valueOf(a); ok {
				if result := typedCall(in, v, b, c, own); result != nil {
					return result
				}
			}
		}
		return own(in, a, b, c)
	}
}

// printed returns a value as text. A float has the form that CEL gives it.
func printed(v value.Value) string {
	if v.Kind() != value.Float {
		return v.String()
	}
	bits := 64
	if v.Type().IsSingle {
		bits = 32
	}
	return strconv.FormatFloat(v.Float(), 'g', -1, bits)
}

func toString(_ *binding, v value.Value, _, _ ref.Val, _ operation) ref.Val {
	switch t := v.Type(); {
	case t == value.Plain(t.Kind) && t.Kind != value.Decimal && t.Kind != value.Date && t.Kind != value.DateTime,
		t.Kind == value.Bytes:
		return nil
	case t.Kind == value.Text:
		return celOf(t.OfFunction().Read(v.String()))
	}
	return types.String(printed(v))
}

func toInteger(in *binding, v value.Value, _, _ ref.Val, own operation) ref.Val {
	if v.Kind() != value.Decimal {
		return nil
	}
	whole, err := value.Truncate(v)
	if err != nil {
		return types.WrapErr(err)
	}
	return own(in, celOf(whole), nil, nil)
}

func toBytes(_ *binding, v value.Value, _, _ ref.Val, _ operation) ref.Val {
	if v.Kind() == value.Text {
		return types.Bytes(v.String())
	}
	return nil
}

// toTimestamp reads a time without an offset in the source's zone.
func toTimestamp(in *binding, v value.Value, _, _ ref.Val, _ operation) ref.Val {
	switch {
	case v.Kind() == value.Text:
		if _, err := time.Parse(time.RFC3339, v.String()); err != nil {
			return resultOf(in.instant.Parse(v.String()))
		}
	case v.Kind().HasDay() && v.Type() != value.Plain(value.Instant):
		return resultOf(in.instant.Convert(v))
	}
	return nil
}

func toDate(in *binding, v value.Value, _, _ ref.Val, _ operation) ref.Val {
	return resultOf((&value.Type{Source: in.source, Kind: value.Date}).Convert(v))
}

// toDuration also reads the intervals of SQL, such as "1 month".
func toDuration(_ *binding, v value.Value, _, _ ref.Val, _ operation) ref.Val {
	if v.Kind() == value.Text {
		if _, err := time.ParseDuration(v.String()); err == nil {
			return nil
		}
	}
	return resultOf(value.Plain(value.Interval).Convert(v))
}

const scaleMax = 100

func toDecimal(_ *binding, v value.Value, b, _ ref.Val, _ operation) ref.Val {
	scale, ok := native(b).(types.Int)
	if !ok || scale < 0 || scale > scaleMax {
		return types.NewErr("decimal(…) needs a scale from 0 to %d", scaleMax)
	}
	return resultOf(value.Round(v, int(scale)))
}

// finder returns a function that searches a text as SQL's LIKE does.
func finder(find func(text, part string) bool) typedFunction {
	return func(_ *binding, v value.Value, b, _ ref.Val, _ operation) ref.Val {
		part, ok := valueOf(b)
		if !ok || part.Kind() != value.Text {
			return nil
		}
		if text := v.String(); v.Kind() == value.DateTime { // SQL prints a blank before the time, and string(…) a T
			text = strings.Replace(text, " ", "T", 1)
			return types.Bool(find(text, part.String()) || find(strings.Replace(text, "T", " ", 1), part.String()))
		}
		if v.Kind() != value.Text {
			return nil
		}
		common, err := value.Common(v.Type(), part.Type())
		if err != nil {
			return types.WrapErr(err)
		}
		text, errText := common.Collation.Pattern(v.String())
		wanted, errPart := common.Collation.Pattern(part.String())
		if errText != nil || errPart != nil {
			return types.WrapErr(errText)
		}
		return types.Bool(find(text, wanted))
	}
}

// matcher returns the function matches for one call. It ignores case if the column's collation does.
func matcher() typedFunction {
	var last atomic.Pointer[regexp.Regexp]
	return func(_ *binding, v value.Value, b, _ ref.Val, _ operation) ref.Val {
		text, isText := nativeOf(v).(types.String)
		pattern, isPattern := native(b).(types.String)
		if !isText || !isPattern || v.Kind() == value.Array {
			return nil
		}
		if v.Type().Collation.IgnoresCase() {
			pattern = "(?i)" + pattern
		}
		compiled := last.Load()
		if compiled == nil || compiled.String() != string(pattern) {
			var err error
			if compiled, err = regexp.Compile(string(pattern)); err != nil {
				return types.WrapErr(err)
			}
			last.Store(compiled)
		}
		return types.Bool(compiled.MatchString(string(text)))
	}
}

// keepCollation gives the texts that a function makes of a column the column's collation.
func keepCollation(in *binding, v value.Value, b, c ref.Val, own operation) ref.Val {
	if v.Kind() != value.Text || v.Type().Collation == nil {
		return nil
	}
	t := v.Type().OfFunction()
	switch result := own(in, types.String(v.String()), b, c).(type) {
	case types.String:
		return &typed{t.Read(string(result))}
	case traits.Lister:
		var parts []ref.Val
		for _, text := range textsOf(result) {
			parts = append(parts, &typed{t.Read(text)})
		}
		return types.NewRefValList(types.DefaultTypeAdapter, parts)
	default:
		return result
	}
}

// replaceText is replace, which finds the parts of a citext in any letter case, as PostgreSQL does.
func replaceText(in *binding, v value.Value, old, with ref.Val, own operation) ref.Val {
	part, isPart := native(old).(types.String)
	other, isOther := native(with).(types.String)
	if !v.Type().Collation.LowersCase() || !isPart || !isOther || part == "" {
		return keepCollation(in, v, old, with, own)
	}
	pattern, err := regexp.Compile("(?i)" + regexp.QuoteMeta(string(part)))
	if err != nil {
		return types.WrapErr(err)
	}
	return &typed{v.Type().OfFunction().Read(pattern.ReplaceAllLiteralString(v.String(), string(other)))}
}

var errMonths = errors.New("an interval with months has no fixed length; add it to a time first")

// timeField reads a field as the source's clocks show it, unless the call names a zone.
func timeField(in *binding, v value.Value, zone, _ ref.Val, own operation) ref.Val {
	if v.Type() == value.Plain(value.Instant) && zone == nil && in.source.Zone != "" {
		v, _ = in.instant.Convert(v) // only its type changes
	}
	switch isPlain := v.Type() == value.Plain(value.Instant); {
	case v.Kind() == value.Interval:
		if _, isFixed := v.Length(); !isFixed {
			return types.WrapErr(errMonths)
		}
		return nil
	case isPlain || !v.Kind().HasDay() && v.Kind() != value.Time:
		return nil
	case zone != nil:
		if instant := toTimestamp(in, v, nil, nil, nil); instant != nil && !types.IsError(instant) {
			return own(in, instant, zone, nil)
		}
		return nil
	}
	if _, clock, isOdd := v.OddDay(); isOdd {
		v = clock
	}
	t, err := v.Time()
	if err != nil {
		return types.WrapErr(err)
	}
	_, offset := t.Zone()
	return own(in, types.Timestamp{Time: t.UTC().Add(time.Duration(offset) * time.Second)}, nil, nil)
}

// dayField is timeField for the year, month or day, which MySQL also reads from a date such as
// 0000-00-00. at is the field's index in value.Value.OddDay. shift is -1 if CEL counts it from 0.
func dayField(at, shift int) typedFunction {
	return func(in *binding, v value.Value, zone, _ ref.Val, own operation) ref.Val {
		if day, _, isOdd := v.OddDay(); isOdd {
			return types.Int(day[at] + shift)
		}
		return timeField(in, v, zone, nil, own)
	}
}

// calendarField is timeField for the fields that are NULL for a date that no calendar has.
func calendarField(in *binding, v value.Value, zone, _ ref.Val, own operation) ref.Val {
	if _, _, isOdd := v.OddDay(); isOdd {
		return types.NullValue
	}
	return timeField(in, v, zone, nil, own)
}

// hours is timeField, but MySQL's TIME can have more than 23 hours.
func hours(in *binding, v value.Value, zone, _ ref.Val, own operation) ref.Val {
	if us, _ := v.Micros(); v.Kind() == value.Time && zone == nil {
		return types.Int(max(us, -us) / time.Hour.Microseconds())
	}
	return timeField(in, v, zone, nil, own)
}
