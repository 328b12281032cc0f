package mapping

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"

	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// whenCostMax bounds the steps of one evaluation.
const whenCostMax = 1_000_000

// When is a condition that selects changes. A nil When selects all.
type When struct {
	condition *Condition
	// Columns are the columns that it requires.
	Columns []string
	usage   exprcolumns.Usage
}

// Usage describes the condition's use of columns. The caller must not change its lists.
func (w *When) Usage() exprcolumns.Usage { return w.usage }

// WhenInput has the variables of a When. Row and Before are JSON objects.
type WhenInput struct {
	Op      string          `json:"op"`
	Origin  string          `json:"origin"`
	Schema  string          `json:"schema"`
	Table   string          `json:"table"`
	Changed []string        `json:"changed"`
	Row     json.RawMessage `json:"row"`
	Before  json.RawMessage `json:"before"`
	// Unknown names the columns whose old values are unknown, and Differs those of them that have
	// certainly changed.
	Unknown []string `json:"unknown,omitempty"`
	Differs []string `json:"differs,omitempty"`
	// Transaction and Context are empty if the change has none.
	Transaction string          `json:"transaction"`
	Context     json.RawMessage `json:"context"`
}

// CompileWhen returns nil for an empty text.
func CompileWhen(text string) (*When, error) {
	if text == "" {
		return nil, nil
	}
	row := cel.MapType(cel.StringType, cel.DynType)
	condition, err := CompileCondition(text, Names{Vars: map[string]*cel.Type{
		"op": cel.StringType, "origin": cel.StringType, "schema": cel.StringType, "table": cel.StringType,
		"changed": cel.ListType(cel.StringType), "row": row, "before": row,
		"transaction": cel.StringType, contextName: row,
	}}, whenCostMax)
	if err != nil {
		return nil, err
	}
	usage := exprcolumns.Analyze(text)
	w := &When{condition: condition, usage: usage, Columns: usage.Required}
	ast.PreOrderVisit(exprcolumns.Parse(text), ast.NewExprVisitor(func(e ast.Expr) {
		if call := e.AsCall(); call.FunctionName() == "_==_" || call.FunctionName() == "_!=_" {
			err = cmp.Or(err, checkValue(call.Args()[0], call.Args()[1]), checkValue(call.Args()[1], call.Args()[0]))
		}
	}))
	if err != nil {
		return nil, err
	}
	return w, nil
}

// whenValues lists the values of the variables that have only a few.
var whenValues = map[string][]string{"op": {"insert", "update", "delete"}, "origin": {"log", "load", "reload"}}

// checkValue refuses the comparison of a variable with a text that it never has.
func checkValue(variable, value ast.Expr) error {
	values := whenValues[variable.AsIdent()]
	if text, ok := exprcolumns.ConstantText(value); ok && values != nil && !slices.Contains(values, text) {
		return fmt.Errorf("%s is never %q, but one of %s", variable.AsIdent(), text, strings.Join(values, ", "))
	}
	return nil
}

// Selects evaluates the condition. As in SQL, it is false if it compares NULL.
func (w *When) Selects(ctx context.Context, in *WhenInput) (bool, error) {
	if in.Changed == nil {
		in.Changed = []string{}
	}
	in.Context = contextOrEmpty(in.Context)
	values, err := json.Marshal(in)
	if err != nil {
		return false, err
	}
	selected, err := w.condition.True(ctx, values)
	if errors.Is(err, ErrOpen) {
		return false, nil
	}
	return selected, err
}

// Literal is a constant with which a condition compares a column.
type Literal struct {
	Column string
	// Value is a string, a number or a bool. It is true for a column that is the whole condition.
	Value any
}

// WhenLiterals returns the comparisons of a condition's columns with constants.
func WhenLiterals(text string) (list []Literal) {
	usage := exprcolumns.Analyze(text)
	for _, column := range usage.Read {
		for _, value := range usage.Compared[column] {
			list = append(list, Literal{column, value})
		}
		if usage.BuildsOnlyFromColumn && !usage.Branches {
			list = append(list, Literal{column, true})
		}
	}
	return list
}
