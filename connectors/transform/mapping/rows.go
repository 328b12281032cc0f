package mapping

import (
	"bytes"
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/parser"
)

// This file implements change.rows(r, e). People use it to mask columns, so it reaches every row of a
// value or fails.

var rowsOptions = []cel.EnvOption{
	cel.Variable(guardName, cel.DynType),
	cel.Macros(cel.ReceiverMacro("rows", 2, rowsMacro)),
	// Both are not strict: templates have no guard, and an error for a tombstone's key is ignored.
	cel.Function("@rowsOf", cel.Overload("change_rows_of", []*cel.Type{cel.DynType, cel.DynType}, cel.DynType,
		cel.OverloadIsNonStrict(), cel.BinaryBinding(rowsOf))),
	cel.Function("@rows", cel.Overload("change_rows", []*cel.Type{cel.DynType, cel.DynType, cel.DynType}, cel.DynType,
		cel.OverloadIsNonStrict(), cel.FunctionBinding(withRows))),
}

// rowsMacro expands change.rows(r, e) to @rows(change, @rowsOf(change, guard).map(r, e), guard).
func rowsMacro(eh cel.MacroExprFactory, target ast.Expr, args []ast.Expr) (ast.Expr, *common.Error) {
	mapped, err := parser.MakeMap(eh, eh.NewCall("@rowsOf", eh.Copy(target), eh.NewIdent(guardName)), args)
	if err != nil {
		return nil, err
	}
	return eh.NewCall("@rows", target, mapped, eh.NewIdent(guardName)), nil
}

// rowChange is a value that was recognized as a change of rows.
type rowChange struct {
	// wrapper is {"schema": …, "payload": message}, or nil.
	wrapper, message *object
	// members are the message's members with rows. A plain row has none.
	members []string
	// rows are those of all members, in order. Each is an *object.
	rows []ref.Val
}

var (
	canalMembers    = []string{"data", "old"}
	envelopeMembers = []string{"before", "after"}
	canalTypes      = []string{
		"INSERT", "UPDATE", "DELETE", "CREATE", "ALTER", "ERASE", "QUERY", "TRUNCATE", "RENAME", "CINDEX", "DINDEX",
	}
)

// readChange finds the rows of a value. The second result is an error value, or nil.
func readChange(v ref.Val) (c rowChange, bad ref.Val) {
	if types.IsError(v) {
		return c, v
	}
	if c.message, bad = objectOf(v); bad != nil {
		return c, bad
	}
	if len(c.message.look()) == 2 && c.message.has("schema") && c.message.has("payload") {
		c.wrapper = c.message
		if c.message, bad = objectOf(c.wrapper.member("payload")); bad != nil {
			return c, bad
		}
	}
	switch m := c.message; {
	case isCanal(m):
		c.members = canalMembers
	case isEnvelope(m):
		c.members = envelopeMembers
	default:
		for i := range m.look() {
			if hasObject(m.at(i)) {
				return c, types.NewErr("rows(…) needs a Canal message, a Debezium envelope or a flat row, but the "+
					"member %q is nested: change the value with change(…), with(…) and without(…)", m.members[i].name)
			}
		}
		c.rows = []ref.Val{m}
	}
	for _, name := range c.members {
		if bad := c.addRows(name); bad != nil {
			return c, bad
		}
	}
	return c, nil
}

// isCanal reports whether m is a Canal message. A plain row may also have columns named data and type.
func isCanal(m *object) bool {
	if m.has("isDdl") {
		return true
	}
	if !m.has("data") {
		return false
	}
	data := m.member("data")
	_, list := data.(traits.Lister)
	kind, _ := m.member("type").(types.String)
	return list && hasObject(data) || (list || data == types.NullValue) && slices.Contains(canalTypes, string(kind))
}

// isEnvelope reports whether m is Debezium's change of a row, or its statement, which has no rows.
func isEnvelope(m *object) bool {
	op, _ := m.member("op").(types.String)
	return len(op) == 1 && strings.Contains("rcudt", string(op)) && (m.has("after") || m.has("before")) ||
		m.has("ddl") && m.has("databaseName")
}

// hasObject reports whether v is an object, or a list that contains one.
func hasObject(v ref.Val) bool {
	if list, ok := v.(traits.Lister); ok {
		for it := list.Iterator(); it.HasNext() == types.True; {
			if hasObject(it.Next()) {
				return true
			}
		}
	}
	return v.Type() == types.MapType
}

// addRows adds the row of a member, or each row of its list.
func (c *rowChange) addRows(name string) ref.Val {
	add := func(v ref.Val) ref.Val {
		row, bad := objectOf(v)
		if bad != nil {
			return types.NewErr("rows(…): the member %s has a %s instead of a row", name, v.Type().TypeName())
		}
		c.rows = append(c.rows, row)
		return nil
	}
	switch v := c.message.member(name).(type) {
	case types.Null:
		return nil
	case traits.Lister:
		for it := v.Iterator(); it.HasNext() == types.True; {
			if bad := add(it.Next()); bad != nil {
				return bad
			}
		}
		return nil
	default:
		return add(v)
	}
}

// rowsOf returns the rows of a change as a list. The only row of a tombstone is its key.
func rowsOf(v, guard ref.Val) ref.Val {
	var rows []ref.Val
	if v != types.NullValue {
		c, bad := readChange(v)
		if bad != nil {
			return bad
		}
		rows = c.rows
	} else if g, ok := guard.(*keyGuard); ok && g.columns() != nil {
		rows = []ref.Val{g.columns()}
	}
	return types.NewRefValList(types.DefaultTypeAdapter, rows)
}

// withRows returns the change args[0] with the list of rows args[1]. args[2] is the guard.
func withRows(args ...ref.Val) ref.Val {
	guard, _ := args[2].(*keyGuard)
	list, mapped := args[1].(traits.Lister)
	if args[0] == types.NullValue {
		if mapped && list.Size() == types.IntOne {
			if key, bad := objectOf(list.Get(types.IntZero)); bad == nil {
				guard.compare(guard.columns(), key, nil)
			}
		}
		return types.NullValue
	}
	c, bad := readChange(args[0])
	if bad != nil {
		return bad
	}
	if !mapped {
		return args[1]
	}
	rows := make([]ref.Val, len(c.rows))
	for i := range rows {
		v := list.Get(types.Int(i))
		row, bad := objectOf(v)
		if bad != nil {
			return types.NewErr("rows(…): the expression returned a %s instead of a row", v.Type().TypeName())
		}
		was := c.rows[i].(*object)
		if c.wrapper != nil && slices.ContainsFunc(row.look(), func(m member) bool { return !was.has(m.name) }) {
			return types.NewErr("rows(…) cannot add a column to a message with a schema: " +
				"set value.converter.schemas.enable=false in the source")
		}
		guard.compare(was, row, c.message)
		rows[i] = row
	}
	return c.with(rows)
}

// with returns the value with other rows.
func (c *rowChange) with(rows []ref.Val) ref.Val {
	out := c.message.copy()
	if c.members == nil {
		out = rows[0].(*object)
	} else {
		c.removeStatement(out, rows)
		c.removeTypes(out, rows)
	}
	for _, name := range c.members {
		switch v := c.message.member(name).(type) {
		case types.Null:
		case traits.Lister:
			n, _ := v.Size().(types.Int)
			out.set(name, types.NewRefValList(types.DefaultTypeAdapter, rows[:n]))
			rows = rows[n:]
		default:
			out.set(name, rows[0])
			rows = rows[1:]
		}
	}
	if c.wrapper == nil {
		return out
	}
	wrapper := c.wrapper.copy()
	wrapper.set("payload", out)
	return wrapper
}

// removeTypes removes the types of the columns that the rows of a Canal message have lost. A sink would take such
// columns for values that the log lacks.
func (c *rowChange) removeTypes(out *object, rows []ref.Val) {
	if len(rows) == 0 {
		return
	}
	was := c.rows[0].(*object)
	lost := func(m member) bool {
		return was.has(m.name) && !slices.ContainsFunc(rows, func(r ref.Val) bool { return r.(*object).has(m.name) })
	}
	if !slices.ContainsFunc(was.look(), lost) {
		return
	}
	for _, name := range []string{"mysqlType", "sqlType"} {
		if columns, ok := out.member(name).(*object); ok {
			columns = columns.copy()
			columns.members = slices.DeleteFunc(columns.members, lost)
			out.set(name, columns)
		}
	}
}

// removeStatement removes the statement that made a change if it may contain a value that rows no longer have.
func (c *rowChange) removeStatement(out *object, rows []ref.Val) {
	changed := func() bool {
		for i, was := range c.rows {
			differs := func(m member) bool { return columnDiffers(was.(*object), rows[i].(*object), m.name) }
			if slices.ContainsFunc(was.(*object).look(), differs) {
				return true
			}
		}
		return false
	}
	if sql, _ := out.member("sql").(types.String); sql != "" && changed() {
		out.set("sql", types.String(""))
	}
	if source, ok := out.member("source").(*object); ok && source.member("query") != types.NullValue && changed() {
		source = source.copy()
		source.set("query", types.NullValue)
		out.set("source", source)
	}
}

// columnDiffers reports whether a column of was has another value in now, or is missing there.
func columnDiffers(was, now *object, name string) bool {
	i, j := was.index(name), now.index(name)
	if i < 0 || j < 0 {
		return i >= 0
	}
	if raw := was.members[i].raw; raw != nil && bytes.Equal(raw, now.members[j].raw) {
		return false
	}
	return was.at(i).Equal(now.at(j)) != types.True
}

func (o *object) has(name string) bool { return o.index(name) >= 0 }

// member returns a member's value; null if it is missing.
func (o *object) member(name string) ref.Val {
	if i := o.index(name); i >= 0 {
		return o.at(i)
	}
	return types.NullValue
}
