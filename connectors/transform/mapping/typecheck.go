package mapping

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/millrace/millrace/internal/format/value"
	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// The compiler does not know the columns, because one expression serves many tables. The type check
// follows the types of one table through the expression. It runs each operation on examples, so the
// rules exist only once.

// Mismatch is a call that fails for all rows that reach it, unless a value is NULL.
type Mismatch struct {
	// Cause names the call and its operands, and mostly a form that works.
	Cause string
	// Compares is true for a comparison.
	Compares bool
}

// typeChecker checks an expression for one table.
type typeChecker struct {
	*expression
	in *binding
	// variables has the innermost variable last.
	variables []namedShape
	found     []Mismatch
	// isRowResult is true while the present part is a result of the whole expression.
	isRowResult bool
	// typeCalls counts the calls of type(…), whose constant does not hold for NULL.
	typeCalls int
}

// check returns the binding for a table, and the mismatches.
func (e *expression) check(t *value.Table) (*binding, []Mismatch) {
	old := shapeOfRow(t, false)
	c := &typeChecker{
		expression: e, in: &binding{table: t, source: t.Source, choices: map[int64]*value.Type{}, isCheck: true},
		variables: []namedShape{
			{"row", shapeOfRow(t, true)},
			{"before", old},
			{"after", old},
			{"key", shape{members: old.members, isOpen: true}},
			{"table", shapeOfConstant(types.String(t.Name))},
			{"commit_time", shapeOfType(value.Plain(value.Instant))},
			{"op", shapeOfType(value.Plain(value.Text))},
			{"origin", shapeOfType(value.Plain(value.Text))},
			{"keep", shapeOfConstant(types.True)},
			{"drop", shapeOfConstant(types.False)},
		},
	}
	c.in.instant, c.isRowResult = &value.Type{Source: t.Source, Kind: value.Instant}, true
	result := c.infer(e.tree.Expr())
	c.in.isCheck, c.in.isFlag = false, result.typ != nil && result.typ.IsFlag()
	c.in.results, c.in.hasAllResults = result.members, result.members != nil && !result.isOpen
	c.in.resultType = result.typ
	c.in.dropsAll = result.constant == types.False || result.constant == types.NullValue
	return c.in, c.found
}

func (c *typeChecker) infer(e ast.Expr) shape {
	passesResult := e.AsCall().FunctionName() == operators.Conditional || loweredName(e) == callEither ||
		e.Kind() == ast.ComprehensionKind && len(e.AsComprehension().IterRange().AsList().Elements()) == 0
	defer func(outer bool) { c.isRowResult = outer }(c.isRowResult)
	c.isRowResult = c.isRowResult && passesResult
	switch e.Kind() {
	case ast.LiteralKind:
		return shapeOfConstant(e.AsLiteral())
	case ast.IdentKind:
		return c.inferVariable(e.AsIdent())
	case ast.SelectKind:
		of, name := c.infer(e.AsSelect().Operand()), e.AsSelect().FieldName()
		switch {
		case !e.AsSelect().IsTestOnly():
			return of.member(name)
		case of.members != nil && !of.isOpen && of.indexOf(name) < 0:
			return shapeOfConstant(types.False)
		}
		return shapeOfType(value.Plain(value.Boolean)) // an update can lack a column of its table
	case ast.ListKind:
		item := shape{isEmpty: true}
		for _, element := range e.AsList().Elements() {
			item = either(item, c.infer(element))
		}
		return shape{item: &item}
	case ast.MapKind:
		return c.inferObject(e.AsMap())
	case ast.ComprehensionKind:
		return c.inferLoop(e.AsComprehension())
	case ast.CallKind:
		return c.inferCall(e)
	default:
		return shape{}
	}
}

func (c *typeChecker) inferVariable(name string) shape {
	for _, v := range slices.Backward(c.variables) {
		if v.name == name {
			return v.shape
		}
	}
	if t, isType := c.provider.FindIdent(name); isType {
		return shape{constant: t}
	}
	return shape{}
}

// nameOf returns the text of a constant, such as the name of a member.
func nameOf(s shape) (string, bool) {
	name, ok := native(s.constant).(types.String)
	return string(name), ok
}

// inferObject sorts the members, as the evaluation does.
func (c *typeChecker) inferObject(m ast.MapExpr) shape {
	object := shape{members: []namedShape{}}
	for _, entry := range m.Entries() {
		name, isNamed := nameOf(c.infer(entry.AsMapEntry().Key()))
		member := c.infer(entry.AsMapEntry().Value())
		if isNamed {
			object.members = append(object.members, namedShape{name, member})
			c.noteMember(namedShape{name, member})
		}
		object.isOpen = object.isOpen || !isNamed
	}
	slices.SortFunc(object.members, func(a, b namedShape) int { return strings.Compare(a.name, b.name) })
	return object
}

func (c *typeChecker) inferLoop(loop ast.ComprehensionExpr) shape {
	items, sum := c.infer(loop.IterRange()), c.infer(loop.AccuInit())
	outer := len(c.variables)
	defer func() { c.variables = c.variables[:outer] }()
	if items.item == nil || !items.item.isEmpty { // cel.bind has no items
		var item shape
		if items.item != nil {
			item = *items.item
		}
		c.variables = append(c.variables, namedShape{loop.AccuVar(), sum.chosen()}, namedShape{loop.IterVar(), item})
		sum = either(sum, c.infer(loop.LoopStep()))
		// The result of filter on an array is an array again.
		if items.typ != nil && sum.item != nil && sum.item.typ == item.typ {
			sum.typ = items.typ
		}
	}
	c.variables = append(c.variables[:outer], namedShape{loop.AccuVar(), sum})
	return c.infer(loop.Result())
}

func (c *typeChecker) inferCall(e ast.Expr) shape {
	call := e.AsCall()
	name, args := strings.TrimPrefix(call.FunctionName(), loweredPrefix), call.Args()
	if call.IsMemberFunction() {
		args = append([]ast.Expr{call.Target()}, args...)
	}
	switch name {
	case operators.Conditional:
		return c.inferChoice(args)
	case operators.LogicalAnd, operators.LogicalOr:
		return c.inferLogical(name, args)
	case operators.In:
		return c.inferMembership(e, args)
	case "change":
		return c.inferChange(args)
	case "orValue", "or":
		return c.inferDefault(args)
	}
	operands := make([]shape, len(args))
	for i, arg := range args {
		operands[i] = c.infer(arg)
	}
	switch name {
	case callEither:
		if t := operands[0].typ; t != nil && t.Kind != value.JSON && t.Kind != value.Array {
			c.in.choices[e.ID()] = t
		}
		return operands[0]
	case callKey, callItems, "optional.of", "value":
		return operands[0]
	case operators.Index, operators.OptIndex, operators.OptSelect, callIndex:
		return inferIndex(operands[0], operands[1])
	case "with", "without", "rename":
		return inferEdit(name, operands, args[1])
	case "text", "url", "join":
		return shapeOfType(value.Plain(value.Text))
	case operators.Add:
		if operands[0].item != nil && operands[1].item != nil {
			return either(operands[0], operands[1])
		}
	case "fail":
		return shape{isEmpty: true}
	}
	if c.operations[e.ID()] == nil {
		return shape{}
	}
	return c.apply(name, c.operations[e.ID()], operands)
}

// inferChoice leaves out a branch that no row of the table takes.
func (c *typeChecker) inferChoice(args []ast.Expr) shape {
	typeCalls := c.typeCalls
	truth := c.infer(args[0]).constant
	if truth != types.True && truth != types.False {
		return c.noteGuard(args[0], c.infer(args[1]), c.infer(args[2]))
	}
	taken, other := args[1], args[2]
	if truth == types.False {
		taken, other = other, taken
	}
	isCertain := c.typeCalls == typeCalls
	result := c.infer(taken).chosen()
	if found := c.found; !isCertain { // a NULL may take the other branch
		result = either(result, c.infer(other))
		c.found = found
	}
	return result
}

func (c *typeChecker) inferLogical(name string, args []ast.Expr) shape {
	decisive, isConstant := types.Bool(name == operators.LogicalOr), true
	for _, arg := range args {
		truth := c.apply(name, isTrue, []shape{c.infer(arg)})
		if truth.constant == decisive {
			return truth
		}
		isConstant = isConstant && truth.constant != nil
	}
	if isConstant {
		return shapeOfConstant(!decisive)
	}
	return shapeOfType(value.Plain(value.Boolean))
}

// inferMembership compares the value with each item.
func (c *typeChecker) inferMembership(e ast.Expr, args []ast.Expr) shape {
	wanted, equal := c.infer(args[0]), equality(nullIsValue)
	if args[1].Kind() == ast.ListKind {
		isConstant, isFound := true, false
		for _, item := range args[1].AsList().Elements() {
			result := c.apply(operators.In, equal, []shape{wanted, c.infer(item)}).constant
			isConstant, isFound = isConstant && result != nil, isFound || result == types.True
		}
		if isConstant && wanted.constant != nil {
			return shapeOfConstant(types.Bool(isFound))
		}
	} else if list := c.infer(args[1]); list.item != nil {
		c.apply(operators.In, equal, []shape{wanted, *list.item})
	} else {
		c.apply(operators.In, c.operations[e.ID()], []shape{wanted, list})
	}
	return shapeOfType(value.Plain(value.Boolean))
}

// inferDefault ignores the mismatches of a default that the table's column makes unnecessary.
func (c *typeChecker) inferDefault(args []ast.Expr) shape {
	optional := c.infer(args[0])
	found := c.found
	fallback := c.infer(args[1])
	if optional.column != "" {
		c.found = found
	}
	return either(optional, fallback)
}

// inferChange ignores the new value if the object lacks the member, as the evaluation does.
func (c *typeChecker) inferChange(args []ast.Expr) shape {
	object := c.infer(args[0])
	name, isNamed := nameOf(c.infer(args[1]))
	switch {
	case !isNamed || object.members == nil:
		return shape{}
	case object.indexOf(name) < 0:
		return object
	}
	member := namedShape{name, c.infer(args[2])}
	c.noteMember(member)
	changed := object.with(member)
	changed.members[changed.indexOf(name)].isPassed = false // a NULL stays
	return changed
}

func inferIndex(of, index shape) shape {
	if name, ok := nameOf(index); ok {
		return of.member(name)
	}
	if of.item != nil {
		return of.item.chosen()
	}
	found := shape{isEmpty: true}
	for _, m := range of.members {
		found = either(found, m.shape)
	}
	// The columns of a row need not have a common type, so only a table of constants has one here.
	isColumn := func(m namedShape) bool { return m.constant == nil }
	if found.isEmpty || of.isOpen || slices.ContainsFunc(of.members, isColumn) {
		return shape{}
	}
	return found
}

// inferEdit follows with, without and rename. argument is the first one in the parentheses.
func inferEdit(name string, operands []shape, argument ast.Expr) shape {
	object := operands[0]
	first, isNamed := nameOf(operands[1])
	switch {
	case object.members == nil:
	case name == "with" && operands[1].members != nil && !operands[1].isOpen:
		for _, m := range operands[1].members {
			object = object.with(m)
		}
		return object
	case name == "without" && isNamed:
		return object.without(first)
	case name == "without" && isConstant(argument):
		for _, item := range argument.AsList().Elements() {
			gone, _ := exprcolumns.ConstantText(item)
			object = object.without(gone)
		}
		return object
	case name == "rename" && isNamed:
		to, isNamed := nameOf(operands[2])
		if !isNamed {
			break
		}
		if object.indexOf(first) >= 0 && first != to {
			object = object.without(to)
			object.members[object.indexOf(first)].name = to
		}
		return object
	}
	return shape{}
}

// apply runs an operation on examples, and returns the shape of its results.
func (c *typeChecker) apply(name string, op operation, operands []shape) shape {
	var examples [3]ref.Val
	isConstant := true
	for i := range operands {
		examples[i] = operands[i].example()
		if examples[i] == nil {
			return c.resultByName(name)
		}
		isConstant = isConstant && operands[i].constant != nil
	}
	result := op(c.in, examples[0], examples[1], examples[2])
	if failed, ok := result.(*types.Err); ok {
		if isConstant || !mayPassWithOtherValues(name, failed.Unwrap(), operands) {
			c.report(name, failed, operands)
		}
		return c.resultByName(name)
	}
	_, isArithmetic := arithmeticOperators[name]
	if name == "type" {
		c.typeCalls++
	}
	if isConstant || name == "type" {
		return shapeOfConstant(result)
	}
	v, isValue := valueOf(result)
	switch t := v.Type(); {
	case name == "split":
		return shape{item: &shape{typ: operands[0].typ.OfFunction()}}
	case !isValue || t.Kind == value.Null || name == "json" || name == callMember:
		return shape{}
	case isArithmetic:
		return shapeOfType(c.in.source.Bound(arithmeticOperators[name], operands[0].typ, operands[1].typ, t))
	case name == operators.Negate && t.Kind != value.Float && t.Kind != value.Interval:
		return shapeOfType(&value.Type{Kind: t.Kind, Digits: operands[0].typ.Digits, Scale: operands[0].typ.Scale})
	case name == "decimal":
		if scale, ok := operands[1].constant.(types.Int); ok {
			return shapeOfType(operands[0].typ.RoundedTo(int(scale)))
		}
	case t.Kind == value.Integer:
		return shapeOfType(value.AnyInteger)
	}
	return shapeOfType(v.Type())
}

// resultKinds has the functions whose result has one kind, whatever their operands are.
var resultKinds = map[string]value.Kind{
	"double": value.Float, "decimal": value.Decimal, "date": value.Date, "sha256": value.Text, "bool": value.Boolean,
	"bytes": value.Bytes, operators.LogicalNot: value.Boolean, callIsTrue: value.Boolean,
}

func (c *typeChecker) resultByName(name string) shape {
	switch kind, isKnown := resultKinds[name]; {
	case isKnown:
		return shapeOfType(value.Plain(kind))
	case exprcolumns.IsComparison(name):
		return shapeOfType(value.Plain(value.Boolean))
	case name == "int" || name == "size":
		return shapeOfType(value.AnyInteger)
	case name == "timestamp":
		return shapeOfType(c.in.instant)
	}
	return shape{}
}

// mayPassWithOtherValues reports whether only the examples have failed an operation, and not their
// types. The example of a text is no date, but the column may contain dates.
func mayPassWithOtherValues(name string, err error, operands []shape) bool {
	isText := func(s shape) bool { return s.constant == nil && s.typ.Kind == value.Text }
	if _, isSyntax := errors.AsType[*value.SyntaxError](err); isSyntax {
		return slices.ContainsFunc(operands, isText)
	}
	_, isOperator := operators.FindReverse(name)
	if isOperator || noOverload(err) || !slices.ContainsFunc(operands, isText) || operands[0].typ == nil {
		return false
	}
	// These functions read the content of a text. The others fail only for a collation.
	readsContent := slices.Contains([]string{"substring", "base64.decode", "json", "bool", "int", "uint", "double"}, name)
	return readsContent && operands[0].typ.Kind == value.Text || strings.HasPrefix(name, "get") && !isText(operands[0])
}

func (c *typeChecker) report(name string, err *types.Err, operands []shape) {
	described := make([]string, len(operands))
	for i := range operands {
		described[i] = operands[i].describe()
	}
	call := name + "(…)"
	if symbol, isOperator := operators.FindReverse(name); isOperator && symbol != "" {
		call = symbol
	} else if name == callIsTrue {
		call = "a condition"
	} else if name == callMember {
		call, described = "a member", described[:1]
	}
	m := Mismatch{
		Cause:    fmt.Sprintf("%s fails for %s: %v", call, strings.Join(described, " and "), explainCall(name, err)),
		Compares: exprcolumns.IsComparison(name) || name == operators.In,
	}
	if !slices.Contains(c.found, m) {
		c.found = append(c.found, m)
	}
}

// explainCall replaces CEL's words for an operand of the wrong type.
func explainCall(name string, err *types.Err) string {
	switch {
	case !noOverload(err):
		return err.Error()
	case strings.HasPrefix(name, "get"):
		return "convert the value with timestamp(…) first"
	}
	return "convert the value with string(…) first"
}
