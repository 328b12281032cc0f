package mapping

import (
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/interpreter"
)

// operator returns nil for operands of the wrong type.
type operator func(a, b ref.Val) ref.Val

var rowOperators = map[string]operator{
	operators.Add:           arithmetic(traits.Adder.Add),
	operators.Subtract:      arithmetic(traits.Subtractor.Subtract),
	operators.Multiply:      arithmetic(traits.Multiplier.Multiply),
	operators.Divide:        arithmetic(traits.Divider.Divide),
	operators.Modulo:        arithmetic(traits.Modder.Modulo),
	operators.Less:          comparison(-1, -1),
	operators.LessEquals:    comparison(-1, 0),
	operators.GreaterEquals: comparison(0, 1),
	operators.Greater:       comparison(1, 1),
}

// withRowOperators lets the operators of row mappings take NULL, and integers beside doubles, as in SQL.
func withRowOperators(step interpreter.InterpretableV2) (interpreter.InterpretableV2, error) {
	call, ok := step.(interpreter.InterpretableCall)
	if !ok || rowOperators[call.Function()] == nil {
		return step, nil
	}
	apply := rowOperators[call.Function()]
	return interpreter.NewCall(call.ID(), call.Function(), call.OverloadID(), call.Args(), func(v ...ref.Val) ref.Val {
		out := apply(v[0], v[1])
		if out != nil && (!types.IsError(out) || v[0].Type() == v[1].Type()) {
			return out
		}
		symbol, _ := operators.FindReverse(call.Function())
		return types.NewErr("cannot compute %s %s %s: convert one side with int, double, string or timestamp",
			v[0].Type().TypeName(), symbol, v[1].Type().TypeName())
	}), nil
}

func arithmetic[T any](method func(T, ref.Val) ref.Val) operator {
	widen := func(v, other ref.Val) ref.Val {
		if n, ok := v.(types.Int); ok && other.Type() == types.DoubleType {
			return types.Double(n)
		}
		return v
	}
	return func(a, b ref.Val) ref.Val {
		if a == types.NullValue || b == types.NullValue {
			return types.NullValue
		}
		if left, ok := widen(a, b).(T); ok {
			return method(left, widen(b, a))
		}
		return nil
	}
}

// comparison holds if the operands' order is from least to most.
func comparison(least, most types.Int) operator {
	return func(a, b ref.Val) ref.Val {
		if a == types.NullValue || b == types.NullValue {
			return types.False
		}
		left, ok := a.(traits.Comparer)
		if !ok {
			return nil
		}
		result := left.Compare(b)
		if order, ok := result.(types.Int); ok {
			return types.Bool(least <= order && order <= most)
		}
		return result
	}
}
