package mapping

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/interpreter"

	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// Condition is a compiled expression that is true or false.
type Condition struct {
	program cel.Program
	// whole is exprcolumns.Usage.Whole.
	whole []string
}

// ErrOpen: a condition can't be answered, for a value in it is null or of another type than what it is compared with.
var ErrOpen = errors.New("the expression compares values of types that cannot be compared")

// CompileCondition is Compile for a condition over the given names. costMax bounds the steps of one evaluation.
func CompileCondition(text string, names Names, costMax uint64) (*Condition, error) {
	env, err := names.environment()
	if err != nil {
		return nil, err
	}
	checked, err := check(env, text)
	if err != nil {
		return nil, err
	}
	if t := checked.OutputType(); t.Kind() != cel.BoolKind && t.Kind() != cel.DynKind {
		return nil, fmt.Errorf("the expression returns a %s; a condition must return true or false", t)
	}
	p, err := program(env, checked, costMax)
	return &Condition{program: p, whole: exprcolumns.Analyze(text).Whole}, err
}

// True evaluates the condition. The names are members of a JSON object. The error is an
// *UnknownOldError if the result depends on a column in the member unknown.
func (c *Condition) True(ctx context.Context, values []byte) (bool, error) {
	g := &gaps{whole: c.whole}
	v, err := evaluate(ctx, c.program, changeMembers{members(values), g}, "the condition needs too many steps")
	if err = g.blame(err); err != nil {
		if g.needed == nil && noOverload(err) {
			return false, fmt.Errorf("%w: %w", ErrOpen, err)
		}
		return false, err
	}
	if v == types.NullValue {
		return false, ErrOpen
	}
	b, ok := v.(types.Bool)
	if !ok {
		return false, fmt.Errorf("the condition returned a %s; it must return true or false", v.Type().TypeName())
	}
	return bool(b), nil
}

func noOverload(err error) bool { return strings.Contains(err.Error(), "no such overload") }

// named resolves names as the members of an object.
type named struct{ *object }

func members(values []byte) named { return named{&object{raw: values}} }

// Parent implements the interface.
func (named) Parent() interpreter.Activation { return nil }

// ResolveName implements the interface.
func (n named) ResolveName(name string) (any, bool) {
	v, found := n.Find(types.String(name))
	return v, found
}
