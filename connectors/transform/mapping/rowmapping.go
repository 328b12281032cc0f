package mapping

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"time"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/interpreter"

	"github.com/millrace/millrace/internal/format/value"
	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// Change is the input of a row mapping: an expression that uses a variable such as row or op.
type Change struct {
	Op, Table string
	// Types are those of the table's columns. Without them, results have only the types of their
	// values, and the source has no dialect or zone.
	Types            *value.Table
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
	// Type is nil for a NULL whose type is unknown.
	Type *value.Type
	// Text is the value in the form that functions get, unless IsNull is set.
	Text   []byte
	IsNull bool
	// IsDeclared means that all results of the table have this Type, and not only this one.
	IsDeclared bool
	// Origin belongs to the caller. A result has it if the mapping has at most renamed the column.
	Origin any
}

var rowLanguage = sync.OnceValues(func() (*cel.Env, error) {
	dyn, str := cel.DynType, cel.StringType
	env, err := environment(
		cel.Variable("keep", dyn), cel.Variable("drop", dyn), cel.Variable("op", str), cel.Variable("table", str),
		cel.Variable("key", dyn), cel.Variable("row", dyn), cel.Variable("before", dyn),
		cel.Variable("origin", str), cel.Variable("snapshot", cel.BoolType), cel.Variable("transaction", str),
		cel.Variable("commit_time", dyn), cel.Variable("changed", cel.ListType(str)), cel.Variable(contextName, dyn),
		cel.Function("rename", cel.MemberOverload("map_rename", []*cel.Type{dyn, str, str}, dyn,
			cel.FunctionBinding(rename))),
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
	m.uncountedBytes = bytesWithinCost(checked.NativeRep().Expr(), text, costMax)
	m.expression = newExpression(env, checked, true)
	if m.uncountedBytes > 0 {
		m.uncounted, err = m.expression.program(env, 0)
		if err != nil {
			return nil, err
		}
	}
	m.program, err = m.expression.program(env, costMax)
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
	vars.change, vars.row, vars.in = c, rowValue(memory, c.Row), m.expression.bind(c.Types)
	vars.gaps = gaps{whole: m.usage.Whole}
	var v ref.Val
	if m.uncounted != nil && c.size() <= m.uncountedBytes {
		v, _, err = m.uncounted.Eval(vars)
	} else {
		v, err = evaluate(ctx, m.program, vars, "the mapping needs more steps than transform.mapping.cost.max")
	}
	if err == nil && vars.in.isFlag {
		v = truthOf(v)
	}
	given, _ := vars.row.(*object)
	switch {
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
		column, err := vars.in.resultColumn(&row.members[i], i, given)
		if err != nil {
			return 0, nil, err
		}
		dst = append(dst, column)
	}
	return Replace, dst, nil
}

// rowVariables resolves the variables of a row mapping.
type rowVariables struct {
	change *Change
	in     *binding
	row    ref.Val
	before ref.Val // nil until it is read
	gaps   gaps
}

// Parent implements interpreter.Activation.
func (*rowVariables) Parent() interpreter.Activation { return nil }

// ResolveName implements interpreter.Activation.
func (v *rowVariables) ResolveName(name string) (any, bool) {
	switch c := v.change; name {
	case bindingName:
		return v.in, true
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

func rowValue(memory *rowMemory, columns []Column) ref.Val {
	if len(columns) == 0 {
		return types.NullValue
	}
	row := memory.newObject(len(columns))
	row.members = row.members[:len(columns)]
	for i := range columns {
		row.members[i] = member{name: columns[i].Name, column: &columns[i]}
	}
	return row
}

// value returns the column's value for CEL.
func (c *Column) value() ref.Val {
	switch {
	case c.IsNull || c.Type == nil:
		return types.NullValue
	case c.Type.Kind == value.JSON:
		return parse(c.Text)
	}
	return celOf(c.Type.Read(string(c.Text)))
}

// resultColumn returns a member of a mapping's result. given is the mapping's row, or nil.
func (in *binding) resultColumn(m *member, near int, given *object) (Column, error) {
	var known shape
	if m.column == nil && len(in.results) > 0 {
		if near >= len(in.results) || in.results[near].name != m.name {
			near = slices.IndexFunc(in.results, func(r namedShape) bool { return r.name == m.name })
		}
		if near >= 0 {
			known = in.results[near].shape
		}
	}
	passed := m.column
	if known.isPassed && given != nil && given.has(known.column) {
		passed = given.members[given.index(known.column)].column
	}
	if passed != nil {
		c := *passed
		c.Name = m.name
		return c, nil
	}
	v, err := valueAs(known.typ, m.value())
	if err != nil {
		return Column{}, fmt.Errorf("column %s: %w", m.name, err)
	}
	if v.Kind() == value.Null {
		return Column{Name: m.name, Type: known.typ, IsNull: true, IsDeclared: known.typ != nil}, nil
	}
	return Column{Name: m.name, Type: v.Type(), Text: []byte(v.String()), IsDeclared: v.Type() == known.typ}, nil
}

// Check returns the calls of a row mapping that fail for a table. columns are those of the rows that
// the mapping returns, with examples as values. They are nil if only the rows can tell them.
func (m *Mapping) Check(t *value.Table) (mismatches []Mismatch, columns []Column) {
	in, mismatches := m.expression.check(t)
	for i := 0; in.hasAllResults && i < len(in.results); i++ {
		r := &in.results[i]
		if r.typ == nil && (r.members != nil || r.item != nil) {
			r.typ = value.Plain(value.JSON)
		}
		columns = append(columns, ExampleColumn(r.name, r.typ))
		if r.isPassed {
			columns[i].Origin = r.column
		}
	}
	return mismatches, columns
}

// DropsAll reports whether a row mapping drops every row of a table, as table != "t" does.
func (m *Mapping) DropsAll(t *value.Table) bool {
	in, _ := m.expression.check(t)
	return in.dropsAll
}

// ExampleColumn returns a column with an invented value. The type may be nil.
func ExampleColumn(name string, t *value.Type) Column {
	if t == nil {
		return Column{Name: name, IsNull: true}
	}
	return Column{Name: name, Type: t, Text: []byte(t.Example().String()), IsDeclared: true}
}

// contextOrEmpty returns the JSON of the variable context.
func contextOrEmpty(context []byte) []byte {
	if len(context) == 0 {
		return []byte("{}")
	}
	return context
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
