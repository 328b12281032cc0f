package mapping

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/decls"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"

	"github.com/millrace/millrace/internal/format/value"
	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// CEL parses and checks an expression, and runs its loops and members. This file replaces its
// operators and functions by operations that follow SQL.

const contextName = "context"

// rowNames are the variables that hold a row.
var rowNames = []string{"row", "before", "after", "key"}

// The names of the calls that lowering adds. No user can write them.
const (
	loweredPrefix = "@@"
	callIsTrue    = "isTrue"
	callMember    = "member"
	callIndex     = "index"
	callItems     = "items"
	callKey       = "key"
	callEither    = "either"
)

// loosen hides from CEL's checker the types that it would infer wrongly. It takes row.a + 1 for an
// int, and 1.5 for a double, and would then refuse to multiply them.
func loosen(parsed *ast.AST) {
	factory, lastID := ast.NewExprFactory(), ast.MaxID(parsed)
	hide := func(args []ast.Expr, hides func(ast.Expr) bool) {
		for i, arg := range args {
			if hides(arg) {
				lastID++
				args[i] = factory.NewCall(lastID, "dyn", arg)
			}
		}
	}
	isUncertain := func(e ast.Expr) bool {
		name := e.AsCall().FunctionName()
		_, isDouble := e.AsLiteral().(types.Double)
		return isDouble || name == "timestamp" || name == "duration" || name != "" && mentions(e, rowNames)
	}
	ast.PostOrderVisit(parsed.Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		call := e.AsCall()
		_, isArithmetic := arithmeticOperators[call.FunctionName()]
		switch name := call.FunctionName(); {
		case name == operators.Conditional:
			// A choice between conditions must stay one, or the mapping would not count as a filter.
			hide(call.Args()[1:], func(e ast.Expr) bool { return isNullLiteral(e) || !mayBeCondition(e) && isUncertain(e) })
		case isArithmetic || exprcolumns.IsComparison(name) || name == operators.In:
			hide(call.Args(), isUncertain)
		}
	}))
}

var conditionFunctions = []string{
	operators.Conditional, operators.LogicalAnd, operators.LogicalOr, operators.LogicalNot, operators.In,
	"contains", "startsWith", "endsWith", "matches", "hasValue", "bool",
}

func mayBeCondition(e ast.Expr) bool {
	name := e.AsCall().FunctionName()
	return exprcolumns.IsComparison(name) || slices.Contains(conditionFunctions, name)
}

// mentions reports whether an expression reads one of some variables, also as a member of an event.
func mentions(e ast.Expr, names []string) (found bool) {
	ast.PreOrderVisit(e, ast.NewExprVisitor(func(e ast.Expr) {
		isOfEvent := e.Kind() == ast.SelectKind && !slices.Contains(rowNames, e.AsSelect().Operand().AsIdent())
		found = found || slices.Contains(names, e.AsIdent()) || isOfEvent && slices.Contains(names, e.AsSelect().FieldName())
	}))
	return found
}

// lowering rewrites a checked expression in place.
type lowering struct {
	tree      *ast.AST
	text      []rune
	functions map[string]*decls.FunctionDecl
	// onRows is false for a mapping of whole messages, whose values have no columns.
	onRows bool
	// nullSafe has the variables that equal NULL like any other value.
	nullSafe []string
	// documents has the variables that hold a document, or a part of one.
	documents  []string
	operations map[int64]operation
	factory    ast.ExprFactory
	lastID     int64
}

// lower returns the operations of a checked expression by the IDs of their calls.
func lower(env *cel.Env, checked *cel.Ast, onRows bool) map[int64]operation {
	l := &lowering{
		tree: checked.NativeRep(), text: []rune(checked.Source().Content()), functions: env.Functions(), onRows: onRows,
		nullSafe: []string{"before", contextName}, documents: []string{contextName},
		operations: map[int64]operation{}, factory: ast.NewExprFactory(), lastID: ast.MaxID(checked.NativeRep()),
	}
	ast.PreOrderVisit(l.tree.Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		if e.Kind() != ast.ComprehensionKind {
			return
		}
		loop := e.AsComprehension()
		if mentions(loop.AccuInit(), l.nullSafe) {
			l.nullSafe = append(l.nullSafe, loop.AccuVar()) // the variable of cel.bind
		}
		if of, _ := memberAccess(loop.IterRange()); of != nil && mentions(of, slices.Concat(rowNames, l.documents)) {
			l.documents = append(l.documents, loop.IterVar())
		}
	}))
	ast.PostOrderVisit(l.tree.Expr(), ast.NewExprVisitor(l.visit))
	return l.operations
}

func (l *lowering) visit(e ast.Expr) {
	if of, name := memberAccess(e); of != nil && l.isDocument(of) {
		l.replace(e, callMember, memberOrNull, of, l.factory.NewLiteral(l.nextID(), types.String(name)))
		return
	}
	switch e.Kind() {
	case ast.LiteralKind:
		l.lowerNumber(e)
	case ast.CallKind:
		l.lowerCall(e)
	case ast.MapKind:
		for _, entry := range e.AsMap().Entries() {
			l.lowerKey(entry.AsMapEntry().Key(), nil)
		}
	case ast.ComprehensionKind:
		if items := e.AsComprehension().IterRange(); items.Kind() != ast.ListKind {
			l.wrap(items, callItems, itemsOf)
		}
	default:
	}
}

func (l *lowering) nextID() int64 {
	l.lastID++
	return l.lastID
}

// replace turns an expression into the call of an operation.
func (l *lowering) replace(e ast.Expr, name string, op operation, args ...ast.Expr) {
	e.SetKindCase(l.factory.NewCall(e.ID(), loweredPrefix+name, args...))
	delete(l.tree.ReferenceMap(), e.ID())
	l.operations[e.ID()] = op
}

// wrap passes the result of an expression through an operation.
func (l *lowering) wrap(e ast.Expr, name string, op operation, more ...ast.Expr) {
	inner := l.factory.NewUnspecifiedExpr(l.nextID())
	l.move(inner, e)
	l.replace(e, name, op, append([]ast.Expr{inner}, more...)...)
}

// move gives one expression the content of another.
func (l *lowering) move(to, from ast.Expr) {
	id := from.ID()
	to.SetKindCase(from)
	delete(l.tree.ReferenceMap(), to.ID())
	if reference, ok := l.tree.ReferenceMap()[id]; ok {
		l.tree.SetReference(to.ID(), reference)
	}
	l.tree.SetType(to.ID(), l.tree.GetType(id))
	l.operations[to.ID()] = l.operations[id]
}

// loweredName returns the name of a lowered call, or "".
func loweredName(e ast.Expr) string {
	if name, ok := strings.CutPrefix(e.AsCall().FunctionName(), loweredPrefix); ok {
		return name
	}
	return ""
}

// memberAccess returns the parts of x.name or x["name"], or nil.
func memberAccess(e ast.Expr) (of ast.Expr, name string) {
	if member := e.AsSelect(); e.Kind() == ast.SelectKind && !member.IsTestOnly() {
		return member.Operand(), member.FieldName()
	}
	if call := e.AsCall(); call.FunctionName() == operators.Index {
		if name, ok := exprcolumns.ConstantText(call.Args()[1]); ok {
			return call.Args()[0], name
		}
	}
	return nil, ""
}

// isDocument reports whether an expression is a column, the context, a result of json, or a member of
// these. A row itself is none, because the name of a missing column is a mistake.
func (l *lowering) isDocument(e ast.Expr) bool {
	of, _ := memberAccess(e)
	isColumn := of != nil && slices.Contains(rowNames, of.AsIdent())
	isPart := slices.Contains(l.documents, e.AsIdent()) || loweredName(e) == callMember || loweredName(e) == callIndex
	return l.onRows && (isColumn || isPart || loweredName(e) == "json")
}

var plainNumber = regexp.MustCompile(`^-?\s*(\d*\.\d+)([eE])?`)

// lowerNumber makes 2.30 the decimal that it is in SQL. A number with an exponent stays a float.
func (l *lowering) lowerNumber(e ast.Expr) {
	number, isDouble := e.AsLiteral().(types.Double)
	place, isPlaced := l.tree.SourceInfo().GetOffsetRange(e.ID())
	if !isDouble || !isPlaced || int(place.Start) >= len(l.text) {
		return
	}
	const lengthMax = 200
	m := plainNumber.FindStringSubmatch(string(l.text[place.Start:min(len(l.text), int(place.Start)+lengthMax)]))
	if m == nil || m[2] != "" {
		return
	}
	text := m[1]
	if math.Signbit(float64(number)) {
		text = "-" + text
	}
	if same, err := strconv.ParseFloat(text, 64); err == nil && same == float64(number) {
		exact, _ := value.Plain(value.Decimal).Parse(text) // the pattern has only digits
		e.SetKindCase(l.factory.NewLiteral(e.ID(), &typed{exact}))
	}
}

// lowerKey converts a computed name of a member to one of CEL's types. members may be nil.
func (l *lowering) lowerKey(key, members ast.Expr) {
	switch {
	case key.Kind() == ast.LiteralKind || key.Kind() == ast.ListKind:
	case members != nil && (members.Kind() == ast.IdentKind || isConstant(members)): // reading them again is cheap
		l.wrap(key, callKey, keyOf, l.factory.CopyExpr(members))
	default:
		l.wrap(key, callKey, keyOf)
	}
}

// isConstant reports whether an expression is a literal, or a list or map of constants.
func isConstant(e ast.Expr) bool {
	isComputed := false
	ast.PreOrderVisit(e, ast.NewExprVisitor(func(e ast.Expr) {
		isComputed = isComputed || e.Kind() != ast.LiteralKind && e.Kind() != ast.ListKind && e.Kind() != ast.MapKind
	}))
	return !isComputed
}

// carriers are the functions that pass values on or print them, so they need no lowering.
var carriers = []string{
	"with", "text", "url", "or", "value", "hasValue", "first", "last", "unwrapOpt", operators.OptSelect, ifFunction,
}

func (l *lowering) lowerCall(e ast.Expr) {
	call := e.AsCall()
	name, args := call.FunctionName(), call.Args()
	switch {
	case name == "dyn":
		l.move(e, args[0])
	case name == operators.Conditional:
		l.wrap(args[0], callIsTrue, isTrue)
		l.lowerChoice(e)
	case name == "orValue":
		l.lowerChoice(e)
	case name == operators.Index && l.isDocument(args[0]):
		l.replace(e, callIndex, itemOrNull, args...)
	case name == operators.Index || name == operators.OptIndex:
		l.lowerKey(args[1], args[0])
	case name == "change" || name == "without" || name == "join" || name == "rename":
		l.lowerKey(args[0], nil)
		if name == "rename" {
			l.lowerKey(args[1], nil)
		}
	case strings.HasPrefix(name, "@") && name != operators.In, strings.HasPrefix(name, "optional."),
		slices.Contains(carriers, name):
	default:
		if call.IsMemberFunction() {
			args = append([]ast.Expr{call.Target()}, args...)
		}
		l.replace(e, name, l.operationOf(name, args), args...)
	}
}

// lowerChoice gives both results of a choice their common type, which only the table can tell.
func (l *lowering) lowerChoice(e ast.Expr) {
	if kind := l.tree.GetType(e.ID()).Kind(); !l.onRows || kind == types.MapKind || kind == types.BoolKind {
		return
	}
	l.wrap(e, callEither, nil)
}

// operationOf returns nil for && and ||, which skip their second operand.
func (l *lowering) operationOf(name string, args []ast.Expr) operation {
	op, isArithmetic := arithmeticOperators[name]
	if isArithmetic || exprcolumns.IsComparison(name) {
		l.markLiterals(args)
	}
	if accepted, isOrder := orderOperators[name]; isOrder {
		return ordering(accepted)
	}
	switch name {
	case operators.LogicalAnd, operators.LogicalOr:
		return nil
	case operators.LogicalNot:
		return not
	case operators.Negate:
		return negate
	case operators.Equals:
		return equality(l.nullRule(args))
	case operators.NotEquals:
		return inequality(l.nullRule(args))
	case operators.In:
		return l.membershipOf(args)
	}
	if isArithmetic {
		return arithmetic(op, celFunction(l.functions[name]))
	}
	return function(l.functions[name])
}

func (l *lowering) markLiterals(list []ast.Expr) {
	for _, e := range list {
		if text, ok := e.AsLiteral().(types.String); ok && l.onRows {
			e.SetKindCase(l.factory.NewLiteral(e.ID(), newLiteral(string(text))))
		}
	}
}

func isNullLiteral(e ast.Expr) bool { return e.AsLiteral() == types.NullValue }

// nullRule returns SQL's rule, unless the operands ask for NULL or read a value that a change may
// lack. before.status != "paid" must also hold for an insert.
func (l *lowering) nullRule(operands []ast.Expr) nullRule {
	isNullSafe := func(e ast.Expr) bool { return isNullLiteral(e) || mentions(e, l.nullSafe) }
	if !l.onRows || slices.ContainsFunc(operands, isNullSafe) {
		return nullIsValue
	}
	return nullIsUnknown
}

func (l *lowering) membershipOf(args []ast.Expr) operation {
	items := args[1].AsList().Elements()
	l.markLiterals(args[:1])
	l.markLiterals(items)
	search := membership(l.nullRule(slices.Concat(args, items)))
	isLiteral := func(e ast.Expr) bool { return e.Kind() == ast.LiteralKind && !isNullLiteral(e) }
	if len(items) < setSizeMin || slices.ContainsFunc(items, func(e ast.Expr) bool { return !isLiteral(e) }) {
		return search
	}
	constants := make([]value.Value, len(items))
	for i, item := range items {
		constants[i], _ = valueOf(item.AsLiteral()) // each literal is a value
	}
	return membershipInConstant(search, constants)
}
