package mapping

import (
	"errors"
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
)

// In row.consent != true ? MASKED : row, people expect a NULL to differ from true. SQL's CASE takes
// the last result instead, which shows the values. Neither answer is safe to guess, so such a row
// fails. The type check finds these choices.

var errNullBeforeMask = errors.New("the condition is NULL, so the row would pass without its mask or filter; " +
	"say what NULL means, as in row.a == null || row.a != 1")

// chooseBranch is isTrue for the condition of a choice. id is that of its call.
func (in *binding) chooseBranch(id int64, condition ref.Val) ref.Val {
	if condition == types.NullValue && slices.Contains(in.guards, id) {
		return types.WrapErr(errNullBeforeMask)
	}
	return isTrue(in, condition, nil, nil)
}

// negates reports whether a condition has ! or !=, apart from != null. A test for null elsewhere in
// the condition proves nothing, because it may be about another column.
func negates(condition ast.Expr) (found bool) {
	ast.PreOrderVisit(condition, ast.NewExprVisitor(func(e ast.Expr) {
		switch loweredName(e) {
		case operators.NotEquals:
			found = found || !slices.ContainsFunc(e.AsCall().Args(), isNullLiteral)
		case operators.LogicalNot:
			found = true
		}
	}))
	return found
}

// isCalculation reports whether a result is a computed number or time. A mask is a constant or a text.
func (s shape) isCalculation() bool {
	return s.constant == nil && s.typ != nil && (s.typ.Kind.IsNumber() || s.typ.Kind.HasDay())
}

// noteGuard takes a choice with its two results, and returns the shape of its value.
func (c *typeChecker) noteGuard(condition ast.Expr, first, last shape) shape {
	result := either(first, last)
	if !negates(condition) {
		return result
	}
	shown := last.members
	if last.constant == types.True {
		shown = c.variables[0].members
	}
	isHidden := func(m namedShape) bool {
		other := first.member(m.name)
		return m.isPassed && m.column != other.column && !other.isCalculation()
	}
	dropsRow := first.constant == types.False || first.constant == types.NullValue
	if (dropsRow || first.members != nil) && slices.ContainsFunc(shown, isHidden) && c.isRowResult {
		c.in.guards = append(c.in.guards, condition.ID())
	}
	if last.isPassed && first.column == "" && !first.isCalculation() {
		result.guard, result.guarded = condition.ID(), last.column
	}
	return result
}

// noteMember takes a member of an object. A choice between a column's own value and another one is
// a mask if it replaces that column.
func (c *typeChecker) noteMember(m namedShape) {
	if m.guarded == m.name && m.guard != 0 {
		c.in.guards = append(c.in.guards, m.guard)
	}
}
