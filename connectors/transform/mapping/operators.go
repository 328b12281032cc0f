package mapping

import (
	"errors"
	"fmt"
	"sync/atomic"

	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"

	"github.com/millrace/millrace/internal/format/value"
)

// operation computes a call. Its missing operands are nil, and none is an error. The evaluation and
// the type check run the same operations, so they cannot disagree.
type operation func(in *binding, a, b, c ref.Val) ref.Val

var arithmeticOperators = map[string]value.Operator{
	operators.Add: value.Add, operators.Subtract: value.Subtract, operators.Multiply: value.Multiply,
	operators.Divide: value.Divide, operators.Modulo: value.Remainder,
}

// orderOperators has the least and the greatest order for which each operator is true.
var orderOperators = map[string][2]int{
	operators.Less: {-1, -1}, operators.LessEquals: {-1, 0}, operators.GreaterEquals: {0, 1}, operators.Greater: {1, 1},
}

// hasNanoseconds reports whether a value is one of CEL's times, which are finer than those of SQL.
func hasNanoseconds(v ref.Val) bool {
	return v.Type() == types.TimestampType || v.Type() == types.DurationType
}

func arithmetic(op value.Operator, own operation) operation {
	return func(in *binding, a, b, _ ref.Val) ref.Val {
		x, isValueA := valueOf(a)
		y, isValueB := valueOf(b)
		switch isSum := op == value.Add || op == value.Subtract; {
		case a == types.NullValue || b == types.NullValue:
			return types.NullValue
		case op == value.Add && a.Type() == types.ListType && b.Type() == types.ListType,
			isSum && hasNanoseconds(a) && hasNanoseconds(b):
			return own(in, a, b, nil)
		case !isValueA || !isValueB:
			return types.NewErr("cannot compute with %s and %s", describe(a), describe(b))
		}
		return resultOf(in.source.Apply(op, x, y))
	}
}

func negate(in *binding, a, _, _ ref.Val) ref.Val {
	v, ok := valueOf(a)
	if !ok {
		return types.NewErr("cannot negate %s", describe(a))
	}
	return resultOf(in.source.Negate(v))
}

// operandsOf returns the operands of a comparison. It reads a literal as the other one's type.
func (in *binding) operandsOf(a, b ref.Val) (x, y value.Value, err error) {
	x, isValueA := valueOf(a)
	y, isValueB := valueOf(b)
	kindOf := func(v value.Value, isValue bool) value.Kind {
		if isValue {
			return v.Kind()
		}
		return value.JSON
	}
	if !isValueA || !isValueB {
		return x, y, &value.MismatchError{Verb: "compare", A: kindOf(x, isValueA), B: kindOf(y, isValueB)}
	}
	// A timestamp of CEL, such as commit_time, has no zone in which to read the other operand.
	for _, v := range [...]*value.Value{&x, &y} {
		if v.Type() == value.Plain(value.Instant) {
			*v, _ = in.instant.Convert(*v) // only its type changes
		}
	}
	if l, ok := b.(*literal); ok {
		y, err = l.beside(x.Type())
	} else if l, ok := a.(*literal); ok {
		x, err = l.beside(y.Type())
	}
	return x, y, err
}

// isOpen reports whether a comparison has failed only for this row's kinds of values. That happens
// in documents, whose members have no fixed type. A column of SQL would fail in each row.
func (in *binding) isOpen(err error, a, b ref.Val) bool {
	_, isMismatch := errors.AsType[*value.MismatchError](err)
	_, isSyntax := errors.AsType[*value.SyntaxError](err)
	isOfSQL := func(v ref.Val) bool {
		own, _ := valueOf(v)
		return own.Type().Dialect != ""
	}
	return (isMismatch || isSyntax) && !in.isCheck && !isOfSQL(a) && !isOfSQL(b)
}

func ordering(accepted [2]int) operation {
	return func(in *binding, a, b, _ ref.Val) ref.Val {
		if a == types.NullValue || b == types.NullValue {
			return types.NullValue
		}
		order, err := compare(in, a, b)
		switch {
		case err == nil:
			return types.Bool(accepted[0] <= order && order <= accepted[1])
		case in.isOpen(err, a, b):
			return types.WrapErr(fmt.Errorf("%w: %w", ErrOpen, err))
		}
		return types.WrapErr(err)
	}
}

func compare(in *binding, a, b ref.Val) (int, error) {
	_, isInt := a.(types.Int)
	if own, ok := a.(traits.Comparer); ok && a.Type() == b.Type() && (isInt || hasNanoseconds(a)) {
		order, _ := own.Compare(b).(types.Int)
		return int(order), nil
	}
	x, y, err := in.operandsOf(a, b)
	if err != nil {
		return 0, err
	}
	return in.source.Compare(x, y)
}

// nullRule says how == treats NULL.
type nullRule bool

const (
	// nullIsUnknown is the rule of SQL: the result is NULL.
	nullIsUnknown nullRule = true
	// nullIsValue is SQL's IS NOT DISTINCT FROM: NULL equals only itself.
	nullIsValue nullRule = false
)

func equality(rule nullRule) operation {
	return func(in *binding, a, b, _ ref.Val) ref.Val {
		if rule == nullIsUnknown && (a == types.NullValue || b == types.NullValue) {
			return types.NullValue
		}
		return equalParts(in, a, b)
	}
}

func inequality(rule nullRule) operation {
	equal := equality(rule)
	return func(in *binding, a, b, _ ref.Val) ref.Val { return not(in, equal(in, a, b, nil), nil, nil) }
}

// equalParts compares values, or the parts of lists and objects. NULL equals NULL.
func equalParts(in *binding, a, b ref.Val) ref.Val {
	switch a.(type) {
	case types.Int, types.String, types.Bool, types.Timestamp, types.Duration:
		if a.Type() == b.Type() {
			return a.Equal(b)
		}
	case *types.Type, *types.Optional:
		return a.Equal(b)
	}
	if a == types.NullValue || b == types.NullValue {
		return types.Bool(a.Type() == b.Type())
	}
	if result := equalContainers(in, a, b); result != nil {
		return result
	}
	x, y, err := in.operandsOf(a, b)
	isEqual := false
	if err == nil {
		isEqual, err = in.source.Equal(x, y)
	}
	if err != nil && !in.isOpen(err, a, b) {
		return types.WrapErr(err)
	}
	return types.Bool(isEqual)
}

// equalContainers returns nil unless both values are lists, or both objects. A literal beside one is
// read as JSON.
func equalContainers(in *binding, a, b ref.Val) ref.Val {
	if _, isLiteral := a.(*literal); isLiteral {
		a, b = b, a
	}
	sizer, isContainer := a.(traits.Sizer)
	if !isContainer || a.Type() != types.ListType && a.Type() != types.MapType {
		return nil
	}
	if l, isLiteral := b.(*literal); isLiteral {
		if _, isArray := a.(*array); !isArray {
			b = parse([]byte(l.v.String()))
		}
	}
	other, isContainer := b.(traits.Sizer)
	if !isContainer || a.Type() != b.Type() {
		return nil
	}
	if sizer.Size() != other.Size() {
		return types.False
	}
	result := ref.Val(types.True)
	if list, ok := a.(traits.Lister); ok {
		for i, j := list.Iterator(), b.(traits.Lister).Iterator(); result == types.True && i.HasNext() == types.True; {
			result = equalParts(in, i.Next(), j.Next())
		}
		return result
	}
	members := a.(traits.Mapper)
	for names := members.Iterator(); result == types.True && names.HasNext() == types.True; {
		name := names.Next()
		found, ok := b.(traits.Mapper).Find(name)
		if !ok {
			return types.False
		}
		result = equalParts(in, members.Get(name), found)
	}
	return result
}

// membership returns the operator in. As in SQL, a NULL in the list makes a miss NULL.
func membership(rule nullRule) operation {
	equal := equality(rule)
	return func(in *binding, a, b, _ ref.Val) ref.Val {
		list, isList := b.(traits.Lister)
		if !isList {
			return containsKey(in, b, a, rule)
		}
		result := ref.Val(types.False)
		for i, n := types.Int(0), list.Size().(types.Int); i < n; i++ {
			switch found := equal(in, a, list.Get(i), nil); {
			case found == types.True || types.IsError(found):
				return found
			case found == types.NullValue:
				result = found
			}
		}
		return result
	}
}

func containsKey(in *binding, members, name ref.Val, rule nullRule) ref.Val {
	container, ok := members.(traits.Container)
	switch {
	case members == types.NullValue || name == types.NullValue && rule == nullIsUnknown:
		return types.NullValue
	case !ok:
		return types.NewErr("the operator in needs a list or an object, not %s", describe(members))
	}
	if key := keyOf(in, name, members, nil); types.IsError(key) {
		return key
	} else if key != types.NullValue {
		return container.Contains(key)
	}
	return types.False
}

// keyOf returns the key by which an object has the member for a value. members may be nil.
func keyOf(in *binding, name, members, _ ref.Val) ref.Val {
	key := native(name)
	known, isObject := members.(traits.Mapper)
	if _, isTyped := name.(*typed); !isTyped || !isObject || known.Contains(key) == types.True {
		return key
	}
	for _, other := range keys(known) { // another spelling may be equal by the column's rules
		if found := equalParts(in, name, other); found == types.True {
			return other
		} else if types.IsError(found) {
			return found
		}
	}
	return key
}

// setSizeMin is the length from which a look-up in a constant list is faster than a search.
const setSizeMin = 8

// keySet has the keys of a constant list's items, for the values of one type.
type keySet struct {
	of, common *value.Type
	// keys is nil if the items have no common type with these values.
	keys map[string]bool
}

// membershipInConstant is membership for a long list without NULL.
func membershipInConstant(search operation, list []value.Value) operation {
	var last atomic.Pointer[keySet]
	return func(in *binding, a, b, _ ref.Val) ref.Val {
		v, ok := valueOf(a)
		if !ok || v.Kind() == value.Null || v.Kind() == value.Decimal { // MySQL compares hidden digits
			return search(in, a, b, nil)
		}
		set := last.Load()
		if set == nil || set.of != v.Type() {
			set = newKeySet(v.Type(), list)
			last.Store(set)
		}
		if set.keys == nil {
			return search(in, a, b, nil)
		}
		key, err := keyAs(set.common, v)
		if err != nil {
			return search(in, a, b, nil)
		}
		return types.Bool(set.keys[key])
	}
}

func newKeySet(of *value.Type, list []value.Value) *keySet {
	set := &keySet{of: of, keys: map[string]bool{}}
	for _, item := range list {
		common, err := value.Common(of, item.Type())
		var key string
		if err == nil {
			key, err = keyAs(common, item)
		}
		if err != nil || set.common != nil && set.common.Kind != common.Kind {
			return &keySet{of: of}
		}
		set.common, set.keys[key] = common, true
	}
	return set
}

func keyAs(t *value.Type, v value.Value) (string, error) {
	v, err := t.Convert(v)
	if err != nil {
		return "", err
	}
	return v.Key()
}

// truthOf returns true, false, NULL or an error. As in MySQL, an integer is true unless it is 0.
func truthOf(v ref.Val) ref.Val {
	switch v := native(v).(type) {
	case types.Bool, types.Null, *types.Err:
		return v
	case types.Int:
		return types.Bool(v != 0)
	}
	return types.WrapErr(fmt.Errorf("%w: a condition must be true or false, not %s", ErrOpen, describe(v)))
}

func not(_ *binding, a, _, _ ref.Val) ref.Val {
	truth := truthOf(a)
	if b, ok := truth.(types.Bool); ok {
		return !b
	}
	return truth
}

// isTrue takes NULL for false, as SQL's CASE does.
func isTrue(_ *binding, a, _, _ ref.Val) ref.Val {
	if truth := truthOf(a); truth != types.NullValue {
		return truth
	}
	return types.False
}

// memberOrNull reads a member of a document. As in SQL, a missing member is NULL.
func memberOrNull(_ *binding, of, name, _ ref.Val) ref.Val {
	if members, ok := of.(traits.Mapper); ok {
		if v, found := members.Find(name); found {
			return v
		}
	}
	if t, ok := of.(*typed); ok && t.v.Type().Column != nil {
		return types.NewErr("%v has no members; read a text that contains JSON with json(…)", t.v.Kind())
	}
	return types.NullValue
}

// itemOrNull is memberOrNull for a computed name, or for an index.
func itemOrNull(in *binding, of, index, _ ref.Val) ref.Val {
	list, isList := of.(traits.Lister)
	if !isList {
		return memberOrNull(in, of, keyOf(in, index, of, nil), nil)
	}
	if at, ok := index.(types.Int); index == types.NullValue || ok && (at < 0 || at >= list.Size().(types.Int)) {
		return types.NullValue
	}
	return list.Get(native(index))
}

var noItems = types.NewRefValList(types.DefaultTypeAdapter, nil)

// itemsOf lets a loop over NULL run no times, as SQL's unnest does.
func itemsOf(_ *binding, a, _, _ ref.Val) ref.Val {
	if a == types.NullValue {
		return noItems
	}
	return a
}
