package mapping

import (
	"fmt"
	"slices"
	"time"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/decls"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// Mismatch is a function or operator that gets a value of the wrong type.
type Mismatch struct {
	// Cause is a clause, and Fix a sentence.
	Cause, Fix string
	// Fails is true if all rows reach the call, and it fails for all values but NULL.
	Fails bool
	// Compares is true for a comparison.
	Compares bool
}

// TypeCheck checks an expression on rows against the types of columns. The compiler cannot do that,
// because one expression serves many tables.
type TypeCheck struct {
	root      ast.Expr
	functions map[string]*decls.FunctionDecl
}

// NewTypeCheck parses an expression. The check of an invalid one finds nothing.
func NewTypeCheck(text string) TypeCheck {
	env, err := rowLanguage()
	if err != nil {
		return TypeCheck{}
	}
	return TypeCheck{exprcolumns.Parse(text), env.Functions()}
}

// Mismatches checks one table. examples has a Column.Value of each column whose type is known.
func (t TypeCheck) Mismatches(examples map[string]any) []Mismatch {
	if t.root == nil {
		return nil
	}
	c := typeChecker{functions: t.functions, examples: examples}
	c.infer(t.root, true)
	return c.found
}

// scalar describes a type that the checker follows.
type scalar struct {
	name    string
	example ref.Val
	// conversion is the function that returns this type.
	conversion string
}

// scalars lacks uint, because an integer column has that type only for its largest values.
var scalars = map[types.Kind]scalar{
	types.BoolKind:      {"true or false", types.True, "bool"},
	types.IntKind:       {"an integer", types.IntOne, "int"},
	types.DoubleKind:    {"a number", types.Double(1), "double"},
	types.StringKind:    {"text", types.String("1"), "string"},
	types.BytesKind:     {"bytes", types.Bytes("1"), "bytes"},
	types.TimestampKind: {"a timestamp", types.Timestamp{Time: time.Unix(1, 0)}, "timestamp"},
}

const unknownKind = types.UnspecifiedKind

func scalarKind(t ref.Type) types.Kind {
	if known, ok := t.(*types.Type); ok && scalars[known.Kind()].name != "" {
		return known.Kind()
	}
	return unknownKind
}

// typeChecker infers the types of an expression's parts. An unknown type fits everywhere.
type typeChecker struct {
	functions map[string]*decls.FunctionDecl
	examples  map[string]any
	found     []Mismatch
}

// operand is the receiver or an argument of a call. column is empty unless it is a plain column.
type operand struct {
	kind   types.Kind
	column string
}

func (o operand) describe() string {
	if o.column == "" {
		return scalars[o.kind].name
	}
	return fmt.Sprintf("column %s (%s)", o.column, scalars[o.kind].name)
}

// infer returns the type of e. decisive says that an error of e fails each evaluation.
func (c *typeChecker) infer(e ast.Expr, decisive bool) types.Kind {
	if example := c.examples[readColumn(e)]; example != nil {
		return scalarKind(types.DefaultTypeAdapter.NativeToValue(example).Type())
	}
	switch e.Kind() {
	case ast.LiteralKind:
		return scalarKind(e.AsLiteral().Type())
	case ast.CallKind:
		return c.inferCall(e.AsCall(), decisive)
	case ast.SelectKind:
		c.infer(e.AsSelect().Operand(), decisive)
	case ast.ListKind:
		for _, item := range e.AsList().Elements() {
			c.infer(item, decisive)
		}
	case ast.MapKind:
		for _, entry := range e.AsMap().Entries() {
			c.infer(entry.AsMapEntry().Value(), decisive)
		}
	default:
	}
	return unknownKind
}

// readColumn is accessedColumn without the forms that return no plain value, such as row.?x.
func readColumn(e ast.Expr) string {
	if of, _ := memberAccess(e); of == nil {
		return ""
	}
	return accessedColumn(e)
}

// lazyFunctions may skip an argument, or ignore its error.
var lazyFunctions = []string{operators.Conditional, operators.LogicalAnd, operators.LogicalOr, "or", "orValue"}

func (c *typeChecker) inferCall(call ast.CallExpr, decisive bool) types.Kind {
	name, args := call.FunctionName(), call.Args()
	isMacro := c.functions[name] == nil
	if isMacro && len(args) > 0 && slices.Contains([]string{"row", "after", "before", "key"}, args[0].AsIdent()) {
		return unknownKind // its variable hides the row
	}
	isLazy := isMacro || slices.Contains(lazyFunctions, name)
	if call.IsMemberFunction() {
		args = append([]ast.Expr{call.Target()}, args...)
	}
	operands := make([]operand, len(args))
	for i, arg := range args {
		if name == "change" && i == 2 { // it ignores the error if the table lacks the column
			column, _ := exprcolumns.ConstantText(args[1])
			_, exists := c.examples[column]
			isLazy = !exists
		}
		operands[i] = operand{c.infer(arg, decisive && !isLazy), readColumn(arg)}
	}
	_, isOperator := operators.FindReverse(name)
	switch {
	case rowOperators[name] != nil || name == operators.Equals || name == operators.NotEquals:
		return c.checkOperator(name, operands[0], operands[1], decisive)
	case isLazy || isOperator:
		return unknownKind
	}
	return c.checkFunction(name, operands, decisive)
}

// checkOperator applies the real operator to examples.
func (c *typeChecker) checkOperator(name string, a, b operand, decisive bool) types.Kind {
	if a.kind == unknownKind || b.kind == unknownKind {
		return unknownKind
	}
	symbol, _ := operators.FindReverse(name)
	m := Mismatch{
		Cause: fmt.Sprintf("%s cannot combine %s with %s", symbol, a.describe(), b.describe()),
		Fix:   "Convert one side with int(…), double(…), string(…) or timestamp(…).",
		// A decimal of more than exactDigits digits can be an integer.
		Fails: decisive && name != operators.Modulo, Compares: exprcolumns.IsComparison(name),
	}
	apply := rowOperators[name]
	if apply == nil { // scalars can be equal only if they have an order
		apply = comparison(0, 0)
		m.Cause, m.Fails = a.describe()+" never equals "+b.describe(), false
		m.Fix = "Compare values of one type. Only text needs quotes."
	}
	if result := apply(scalars[a.kind].example, scalars[b.kind].example); result != nil && !types.IsError(result) {
		return scalarKind(result.Type())
	}
	c.found = append(c.found, m)
	return unknownKind
}

// checkFunction looks for an overload that takes the operands.
func (c *typeChecker) checkFunction(name string, operands []operand, decisive bool) types.Kind {
	var misfit operand
	conversion := ""
	for _, overload := range c.functions[name].OverloadDecls() {
		wanted := overload.ArgTypes()
		if len(wanted) != len(operands) {
			continue
		}
		at := firstMisfit(wanted, operands)
		if at < 0 {
			return scalarKind(overload.ResultType())
		}
		if conversion == "" || wanted[at].Kind() == types.StringKind { // any scalar converts to text
			misfit, conversion = operands[at], scalars[wanted[at].Kind()].conversion
		}
	}
	fix := "Correct the call."
	if conversion != "" {
		fix = "Convert the value with " + conversion + "(…) first."
	}
	if misfit.kind != unknownKind {
		cause := name + "(…) does not take " + misfit.describe()
		c.found = append(c.found, Mismatch{Cause: cause, Fix: fix, Fails: decisive})
	}
	return unknownKind
}

// firstMisfit returns the index of the first operand that lacks its wanted type, or -1.
func firstMisfit(wanted []*types.Type, operands []operand) int {
	for i, o := range operands {
		if o.kind != unknownKind && !wanted[i].IsAssignableRuntimeType(scalars[o.kind].example) {
			return i
		}
	}
	return -1
}

// accessedColumn returns the x of row.x and row["x"], or "".
func accessedColumn(e ast.Expr) string {
	of, name := exprcolumns.NamedMember(e)
	isAccess := of != nil && e.AsCall().FunctionName() != operators.In
	if !isAccess || !slices.Contains([]string{"row", "after", "before", "key"}, of.AsIdent()) {
		return ""
	}
	return name
}
