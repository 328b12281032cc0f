package mapping

import (
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/decls"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"

	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// Any transaction can lack its context. So a missing member of the variable context is null, at any
// depth, where CEL would fail.

const contextName, memberOrNullName = "context", "@memberOrNull"

var memberOrNull = cel.Function(memberOrNullName, cel.Overload("member_or_null",
	[]*cel.Type{cel.DynType, cel.StringType}, cel.DynType, cel.BinaryBinding(func(of, name ref.Val) ref.Val {
		if members, ok := of.(traits.Mapper); ok {
			if v, found := members.Find(name); found {
				return v
			}
		}
		return types.NullValue
	})))

// contextOrEmpty returns the JSON of the variable context.
func contextOrEmpty(context []byte) []byte {
	if len(context) == 0 {
		return []byte("{}")
	}
	return context
}

// compileWithContext is env.Compile, but lets the expression read missing members of context.
func compileWithContext(env *cel.Env, text string) (*cel.Ast, *cel.Issues) {
	isContext := func(v *decls.VariableDecl) bool { return v.Name() == contextName }
	if !strings.Contains(text, contextName) || !slices.ContainsFunc(env.Variables(), isContext) {
		return env.Compile(text)
	}
	parsed, issues := env.Parse(text)
	if issues.Err() != nil {
		return nil, issues
	}
	factory, id := ast.NewExprFactory(), ast.MaxID(parsed.NativeRep())
	ast.PostOrderVisit(parsed.NativeRep().Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		of, name := memberAccess(e)
		if of != nil && (of.AsIdent() == contextName || of.AsCall().FunctionName() == memberOrNullName) {
			id++
			e.SetKindCase(factory.NewCall(e.ID(), memberOrNullName, of, factory.NewLiteral(id, types.String(name))))
		}
	}))
	return env.Check(parsed)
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
