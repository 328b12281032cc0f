package mapping

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"sync"
	"time"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/interpreter"

	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// Change is the input of a row mapping: an expression that uses a variable such as row or op.
type Change struct {
	Op, Table        string
	Key, Row, Before []Column
	// Origin is log, load or reload. Empty means log.
	Origin string
	// Transaction and CommitTime are zero if they are unknown.
	Transaction string
	CommitTime  time.Time
	// Context is the JSON object of the transaction, or nil.
	Context []byte
	// Changed names the columns that may have changed, and Unknown those of them that may also be
	// unchanged.
	Changed, Unknown []string
	// UnknownOld names the columns whose old values are unknown.
	UnknownOld []string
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
		cel.Variable("origin", str), cel.Variable("snapshot", cel.BoolType), cel.Variable("transaction", str),
		cel.Variable("commit_time", dyn), cel.Variable("changed", cel.ListType(str)), cel.Variable(contextName, dyn),
		memberOrNull,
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
var rowVariable = regexp.MustCompile(
	`undeclared reference to '(row|before|op|table|origin|snapshot|transaction|commit_time|changed|context)'`)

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
	usage := exprcolumns.Analyze(text)
	m := &Mapping{
		rows: true, filter: checked.OutputType().Kind() == cel.BoolKind, usage: &usage, usesOp: usage.Uses("op"),
		usesChanged: usage.Uses("changed"), usesKey: usage.Uses("key"), usesContext: usage.Uses(contextName),
	}
	if m.uncountedBytes = bytesWithinCost(checked.NativeRep().Expr(), text, costMax); m.uncountedBytes > 0 {
		m.uncounted, err = env.Program(checked, cel.CustomDecoratorV2(withRowOperators), cel.EvalOptions(cel.OptOptimize))
		if err != nil {
			return nil, err
		}
	}
	m.program, err = program(env, checked, costMax, cel.CustomDecoratorV2(withRowOperators))
	return m, err
}

// OnRows reports whether the mapping needs ApplyRow instead of Apply.
func (m *Mapping) OnRows() bool { return m.rows }

// UsesOp reports whether a row mapping reads the operation.
func (m *Mapping) UsesOp() bool { return m.usesOp }

// UsesChanged reports whether a row mapping reads the changed columns.
func (m *Mapping) UsesChanged() bool { return m.usesChanged }

// UsesContext reports whether a row mapping reads the context of transactions.
func (m *Mapping) UsesContext() bool { return m.usesContext }

// UsesKey reports whether a row mapping reads Change.Key.
func (m *Mapping) UsesKey() bool { return m.usesKey }

// IsFilter reports whether a row mapping can only keep and drop rows.
func (m *Mapping) IsFilter() bool { return m.filter }

// ApplyRow evaluates a row mapping. It returns the new row with Replace.
func (m *Mapping) ApplyRow(ctx context.Context, c *Change) (Action, []Column, error) {
	return m.AppendRow(ctx, nil, c)
}

// AppendRow is ApplyRow, but appends the new row to dst.
func (m *Mapping) AppendRow(ctx context.Context, dst []Column, c *Change) (_ Action, _ []Column, err error) {
	memory, _ := rowMemories.Get().(*rowMemory)
	defer memory.release()
	vars := &memory.variables
	vars.change, vars.row = c, rowValue(memory, c.Row)
	vars.gaps = gaps{whole: m.usage.Whole}
	var v ref.Val
	if m.uncounted != nil && c.size() <= m.uncountedBytes {
		v, _, err = m.uncounted.Eval(vars)
	} else {
		v, err = evaluate(ctx, m.program, vars, "the mapping needs more steps than transform.mapping.cost.max")
	}
	switch given, _ := vars.row.(*object); {
	case err != nil && vars.gaps.needed != nil:
		return 0, nil, vars.gaps.needed
	case err != nil && given != nil && slices.Contains(m.usage.Required, given.missed):
		return 0, nil, &MissingColumnError{Column: given.missed, cause: err}
	case err != nil:
		return 0, nil, err
	case v == types.True:
		return Keep, nil, nil
	case v == types.False || v == types.NullValue:
		return Drop, nil, nil
	}
	row, bad := objectOf(v)
	if bad != nil {
		return 0, nil, fmt.Errorf("the mapping returned a %s; %w", v.Type().TypeName(), ErrNotARow)
	}
	dst = slices.Grow(dst, len(row.look()))
	for i := range row.members {
		column := Column{Name: row.members[i].name, Origin: row.members[i].origin}
		if column.Origin == nil {
			if column.Value, err = columnValue(row.at(i)); err != nil {
				return 0, nil, fmt.Errorf("column %s: %w", column.Name, err)
			}
		}
		dst = append(dst, column)
	}
	return Replace, dst, nil
}

// rowVariables resolves the variables of a row mapping.
type rowVariables struct {
	change *Change
	row    ref.Val
	before ref.Val // nil until it is read
	gaps   gaps
}

// Parent implements interpreter.Activation.
func (*rowVariables) Parent() interpreter.Activation { return nil }

// ResolveName implements interpreter.Activation.
func (v *rowVariables) ResolveName(name string) (any, bool) {
	switch c := v.change; name {
	case "keep", "drop":
		return types.Bool(name == "keep"), true
	case "op":
		return c.Op, true
	case "table":
		return c.Table, true
	case "row":
		return v.row, true
	case "key":
		return rowValue(nil, c.Key), true
	case "before":
		if v.before == nil {
			v.before = v.gaps.hide(name, rowValue(nil, c.Before), c.UnknownOld)
		}
		return v.before, true
	case "origin":
		return cmp.Or(c.Origin, originLog), true
	case "snapshot":
		return cmp.Or(c.Origin, originLog) != originLog, true
	case "transaction":
		return c.Transaction, true
	case contextName:
		return parse(contextOrEmpty(c.Context)), true
	case "commit_time":
		if c.CommitTime.IsZero() {
			return types.NullValue, true
		}
		return types.Timestamp{Time: c.CommitTime}, true
	case "changed":
		return v.gaps.hide(name, types.NewStringList(types.DefaultTypeAdapter, c.Changed), c.Unknown), true
	}
	return nil, false
}

const originLog = "log"

// exactDigits is the number of decimal digits that a double always holds.
const exactDigits = 15

func rowValue(memory *rowMemory, columns []Column) ref.Val {
	if len(columns) == 0 {
		return types.NullValue
	}
	row := memory.newObject(len(columns))
	row.members = row.members[:len(columns)]
	for i := range columns {
		c, m := &columns[i], &row.members[i]
		m.name, m.origin = c.Name, c.Origin
		switch v := c.Value.(type) {
		case nil:
			m.val = types.NullValue
		case json.Number:
			if m.raw = []byte(v); c.Decimal && len(v) <= exactDigits {
				m.val = number(string(v)).ConvertToType(types.DoubleType)
			}
		case json.RawMessage:
			m.val = parse(v)
		case string:
			m.val = types.String(v)
		default:
			m.val = types.DefaultTypeAdapter.NativeToValue(v)
		}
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
