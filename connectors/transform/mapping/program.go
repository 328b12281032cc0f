package mapping

import (
	"strings"
	"sync"
	"sync/atomic"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/interpreter"

	"github.com/millrace/millrace/internal/format/value"
)

// bindingName is the variable with the binding of the current table. Only operations read it.
const bindingName = "@binding"

// binding is an expression's result of the type check for one table.
type binding struct {
	table  *value.Table
	source value.Source
	// choices has the common types of the expression's choices, by the IDs of their calls.
	choices map[int64]*value.Type
	// results has the columns of a row mapping's result that are known in advance.
	results []namedShape
	// hasAllResults means that the result has no further columns.
	hasAllResults bool
	// dropsAll means that a row mapping drops every row of the table.
	dropsAll bool
	// guards has the IDs of the conditions that choose a mask, and must not be NULL.
	guards []int64
	// instant is the type of a timestamp in the source's zone.
	instant *value.Type
	// isFlag means that the result is a column that MySQL uses for true and false.
	isFlag bool
	// resultType is the type of a result that a column can hold, or nil.
	resultType *value.Type
	// isCheck marks the type check, for which each mismatch is an error.
	isCheck bool
}

// unbound is the binding of values without a table.
var unbound = &binding{instant: value.Plain(value.Instant)}

// bindingsMax bounds the tables whose bindings an expression keeps (I8).
const bindingsMax = 2000

// expression is a lowered expression. Many goroutines can use it.
type expression struct {
	tree       *ast.AST
	operations map[int64]operation
	provider   types.Provider

	// last saves the lock, because consecutive rows mostly belong to one table.
	last     atomic.Pointer[binding]
	mu       sync.Mutex // guards: bindings
	bindings map[*value.Table]*binding
}

// newExpression takes over a checked expression. onRows is false for a mapping of whole messages.
func newExpression(env *cel.Env, checked *cel.Ast, onRows bool) *expression {
	return &expression{
		operations: lower(env, checked, onRows), tree: checked.NativeRep(), provider: env.CELTypeProvider(),
	}
}

// bind returns the binding for a table, which may be nil.
func (e *expression) bind(t *value.Table) *binding {
	if t == nil {
		return unbound
	}
	if last := e.last.Load(); last != nil && last.table == t {
		return last
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	b := e.bindings[t]
	if b == nil {
		if e.bindings == nil || len(e.bindings) >= bindingsMax {
			e.bindings = map[*value.Table]*binding{}
		}
		b, _ = e.check(t)
		e.bindings[t] = b
	}
	e.last.Store(b)
	return b
}

// program returns the expression's program. costMax bounds the steps of one evaluation; 0 counts none.
func (e *expression) program(env *cel.Env, costMax uint64) (cel.Program, error) {
	options := []cel.ProgramOption{cel.CustomDecoratorV2(e.decorate), cel.EvalOptions(cel.OptOptimize)}
	if costMax > 0 {
		options = append(options,
			cel.CostLimit(costMax), cel.CostTracking(costs{}), cel.InterruptCheckFrequency(interruptEvery))
	}
	return env.PlanProgram(e.tree, options...)
}

// decorate puts the operations in the place of the lowered calls.
func (e *expression) decorate(step interpreter.InterpretableV2) (interpreter.InterpretableV2, error) {
	planned, isCall := step.(interpreter.InterpretableCall)
	if !isCall || !strings.HasPrefix(planned.Function(), loweredPrefix) {
		return step, nil
	}
	c := &call{id: planned.ID(), name: planned.Function()[len(loweredPrefix):], args: planned.Args()}
	c.op = e.operations[c.id]
	switch c.name {
	case operators.LogicalAnd:
		return &logicalCall{call: *c, decisive: types.False}, nil
	case operators.LogicalOr:
		return &logicalCall{call: *c, decisive: types.True}, nil
	case callIsTrue:
		c.op = func(in *binding, v, _, _ ref.Val) ref.Val { return in.chooseBranch(c.id, v) }
	case callEither:
		c.op = func(in *binding, v, _, _ ref.Val) ref.Val { return in.castChoice(c.id, v) }
	case "timestamp", "duration", "int", "uint", "double", "bytes", "matches":
		return c.checkConstant()
	}
	return c, nil
}

// castChoice converts the result of a choice to its common type, if it has one.
func (in *binding) castChoice(id int64, chosen ref.Val) ref.Val {
	t := in.choices[id]
	v, ok := valueOf(chosen)
	if !ok || t == nil {
		return chosen
	}
	converted, err := in.source.Chosen(t, v)
	if err != nil {
		return chosen
	}
	return celOf(converted)
}

// call runs an operation.
type call struct {
	id   int64
	name string
	op   operation
	args []interpreter.InterpretableV2
}

// checkConstant refuses an invalid constant at once, and computes a conversion that is the same in
// each source.
func (c *call) checkConstant() (interpreter.InterpretableV2, error) {
	constant, ok := c.args[len(c.args)-1].(interpreter.InterpretableConst)
	if !ok {
		return c, nil
	}
	var result ref.Val
	if c.name == "matches" {
		result = c.op(unbound, types.String(""), constant.Value(), nil)
	} else {
		result = c.op(unbound, constant.Value(), nil, nil)
	}
	switch result := result.(type) {
	case *types.Err:
		return nil, result
	case types.Bool:
		return c, nil
	case *typed:
		if result.v.Kind() == value.Instant { // it depends on the source's zone
			return c, nil
		}
	}
	return interpreter.NewConstValue(c.id, result), nil
}

// ID implements interpreter.Interpretable.
func (c *call) ID() int64 { return c.id }

// Function returns the name by which the call's steps are counted.
func (c *call) Function() string { return c.name }

// OverloadID is empty, because operations choose by their values.
func (*call) OverloadID() string { return "" }

// Eval implements interpreter.Interpretable.
func (c *call) Eval(vars interpreter.Activation) ref.Val {
	return interpreter.EvalActivation(vars, c.Exec)
}

// Exec implements interpreter.InterpretableV2.
func (c *call) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	var v [3]ref.Val
	for i, arg := range c.args {
		v[i] = arg.Exec(frame)
		if failed, ok := v[i].(*types.Err); ok {
			return failed
		}
	}
	found, _ := frame.ResolveName(bindingName)
	in, ok := found.(*binding)
	if !ok {
		in = unbound
	}
	result := c.op(in, v[0], v[1], v[2])
	if tracker := frame.CostTracker(); tracker != nil {
		tracker.EvalVarArgs(frame, c.id, c, operandList(v[0], v[1], v[2]), result)
	}
	return result
}

// logicalCall is && or || with SQL's third value NULL. As in CEL, an operand that decides the result
// also hides the other one's error.
type logicalCall struct {
	call
	// decisive is the operand that decides the result: false for &&, and true for ||.
	decisive types.Bool
}

// Eval implements interpreter.Interpretable.
func (c *logicalCall) Eval(vars interpreter.Activation) ref.Val {
	return interpreter.EvalActivation(vars, c.Exec)
}

// Exec implements interpreter.InterpretableV2.
func (c *logicalCall) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	result := ref.Val(!c.decisive)
	for _, arg := range c.args {
		switch truth := truthOf(arg.Exec(frame)); {
		case truth == c.decisive:
			return truth
		case truth != !c.decisive && !types.IsError(result):
			result = truth
		}
	}
	return result
}
