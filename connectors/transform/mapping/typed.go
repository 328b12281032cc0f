package mapping

import (
	"context"
	"encoding/json"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"sync"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/interpreter"
)

// Change is the input of a row mapping: an expression that uses the variables row, before, op or table.
type Change struct {
	Op, Table        string
	Key, Row, Before []Column
}

// Column is a typed value of a row.
type Column struct {
	Name string
	// Value is nil, bool, int64, uint64, float64, string, []byte, time.Time, json.Number (a decimal) or json.RawMessage.
	Value any
	// Decimal makes a json.Number of the input a double, even if it has no fraction.
	Decimal bool
	// Origin belongs to the caller. A result has it instead of Value if the mapping has at most renamed the column.
	Origin any
}

var rowLanguage = sync.OnceValues(func() (*cel.Env, error) {
	dyn, str := cel.DynType, cel.StringType
	env, err := environment(
		cel.Variable("keep", dyn), cel.Variable("drop", dyn), cel.Variable("op", str), cel.Variable("table", str),
		cel.Variable("key", dyn), cel.Variable("row", dyn), cel.Variable("before", dyn),
		cel.Function("rename", cel.MemberOverload("map_rename", []*cel.Type{dyn, str, str}, dyn,
			cel.FunctionBinding(rename))),
		cel.Function("decimal", cel.Overload("decimal_dyn_int", []*cel.Type{dyn, cel.IntType}, dyn,
			cel.BinaryBinding(decimal))),
	)
	if err == nil {
		_, _ = env.Compile("unknown") // as in language
	}
	return env, err
})

// rowVariable matches the error of a record mapping that uses a variable of row mappings.
var rowVariable = regexp.MustCompile(`undeclared reference to '(row|before|op|table)'`)

func compileRows(text string, costMax uint64) (*Mapping, error) {
	env, err := rowLanguage()
	if err != nil {
		return nil, err
	}
	checked, err := check(env, text)
	if err != nil {
		return nil, err
	}
	switch t := checked.OutputType(); t.Kind() {
	case cel.BoolKind, cel.MapKind, cel.NullTypeKind, cel.DynKind:
	default:
		return nil, fmt.Errorf("the expression returns a %s; it must return a row, true or false", t)
	}
	m := &Mapping{rows: true, filter: checked.OutputType().Kind() == cel.BoolKind}
	ast.PreOrderVisit(checked.NativeRep().Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		m.usesOp = m.usesOp || e.Kind() == ast.IdentKind && e.AsIdent() == "op"
	}))
	m.masked = new(maskedColumns(checked.NativeRep().Expr()))
	m.program, err = program(env, checked, costMax, cel.CustomDecoratorV2(withRowOperators))
	return m, err
}

// OnRows reports whether the mapping needs ApplyRow instead of Apply.
func (m *Mapping) OnRows() bool { return m.rows }

// UsesOp reports whether a row mapping reads the operation.
func (m *Mapping) UsesOp() bool { return m.usesOp }

// IsFilter reports whether a row mapping can only keep and drop rows.
func (m *Mapping) IsFilter() bool { return m.filter }

// ApplyRow evaluates a row mapping. It returns the new row with Replace.
func (m *Mapping) ApplyRow(ctx context.Context, c *Change) (Action, []Column, error) {
	vars, err := interpreter.NewActivation(map[string]any{
		"keep": types.True, "drop": types.False, "op": c.Op, "table": c.Table, "row": rowValue(c.Row),
		"key": func() ref.Val { return rowValue(c.Key) }, "before": func() ref.Val { return rowValue(c.Before) },
	})
	if err != nil {
		return 0, nil, err
	}
	v, err := evaluate(ctx, m.program, vars, "the mapping needs more steps than transform.mapping.cost.max")
	switch {
	case err != nil:
		return 0, nil, err
	case v == types.True:
		return Keep, nil, nil
	case v == types.False || v == types.NullValue:
		return Drop, nil, nil
	}
	row, bad := objectOf(v)
	if bad != nil {
		return 0, nil, fmt.Errorf("the mapping returned a %s; it must return a row, true or false", v.Type().TypeName())
	}
	out := make([]Column, len(row.look()))
	for i, x := range row.members {
		if out[i] = (Column{Name: x.name, Origin: x.origin}); x.origin == nil {
			if out[i].Value, err = columnValue(row.at(i)); err != nil {
				return 0, nil, fmt.Errorf("column %s: %w", x.name, err)
			}
		}
	}
	return Replace, out, nil
}

// exactDigits is the number of decimal digits that a double always holds.
const exactDigits = 15

func rowValue(columns []Column) ref.Val {
	if len(columns) == 0 {
		return types.NullValue
	}
	row := &object{members: make([]member, len(columns))}
	for i, c := range columns {
		m := member{name: c.Name, origin: c.Origin}
		switch v := c.Value.(type) {
		case json.Number:
			if m.raw = []byte(v); c.Decimal && len(v) <= exactDigits {
				m.val = number(string(v)).ConvertToType(types.DoubleType)
			}
		case json.RawMessage:
			m.val = parse(v)
		default:
			m.val = types.DefaultTypeAdapter.NativeToValue(v)
		}
		row.members[i] = m
	}
	return row
}

func columnValue(v ref.Val) (any, error) {
	switch v := v.(type) {
	case types.Null:
		return nil, nil
	case written:
		return json.Number(v.Bytes), nil
	case types.Bool, types.Int, types.Uint, types.Double, types.String, types.Bytes, types.Timestamp:
		return v.Value(), nil
	case traits.Mapper, traits.Lister, *types.Err:
		text, err := encode(nil, v)
		return json.RawMessage(text), err
	}
	return nil, fmt.Errorf("a column cannot hold a %s", v.Type().TypeName())
}

// rename returns the object args[0] with the member args[1] named args[2].
func rename(args ...ref.Val) ref.Val {
	o, bad := objectOf(args[0])
	if bad != nil {
		return bad
	}
	from, to := string(args[1].(types.String)), string(args[2].(types.String))
	if !o.has(from) || from == to {
		return o
	}
	out := o.copy()
	out.members = slices.DeleteFunc(out.members, func(m member) bool { return m.name == to })
	out.members[out.index(from)].name = to
	return out
}

const scaleMax = 100

var decimalText = regexp.MustCompile(`^[-+]?\d{1,400}(\.\d{0,400})?([eE][-+]?\d{1,3})?$`)

// decimal rounds a number or its text to a scale. Halves round away from zero.
func decimal(v, scale ref.Val) ref.Val {
	if v == types.NullValue {
		return v
	}
	text, digits := fmt.Sprint(v.Value()), int(scale.(types.Int))
	if !decimalText.MatchString(text) || digits < 0 || digits > scaleMax {
		return types.NewErr("decimal(…) needs a number, and a scale from 0 to %d", scaleMax)
	}
	n, _ := new(big.Rat).SetString(text)
	return written{types.Bytes(n.FloatString(digits))}
}
