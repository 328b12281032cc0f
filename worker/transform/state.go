package transform

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/millrace/millrace/connectors/configdef"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/internal/join"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// stateOf returns the state that a checked config asks for, or nil.
func stateOf(v configdef.Values, d runner.Deps) *pipe.StateOptions {
	o := &pipe.StateOptions{
		Operator: func(tx *pipe.Transaction) (pipe.Operator, error) { return NewOperator(v, d, tx) },
	}
	switch {
	case v.String(spec.JoinTable) != "":
		o.Purpose = "join " + v.String(spec.JoinTable)
		parts, _ := spec.JoinParts(v)
		for _, p := range parts {
			o.Purpose += fmt.Sprintf("; %s %s %v=%v %s %v %s", p.Name, p.Table, p.RootOn, p.On, p.As, p.Columns, p.Missing)
		}
	case v.String(spec.AggregateTable) != "":
		o.Purpose = fmt.Sprintf("aggregate %s by %v sum %v into %s", v.String(spec.AggregateTable),
			v.List(spec.AggregateBy), v.List(spec.AggregateSum), v.String(spec.AggregateInto))
	case v.Bool(spec.State):
		tables, _ := spec.TablePattern(v.String(spec.Tables))
		return &pipe.StateOptions{Purpose: "function", Tables: tables}
	default:
		return nil
	}
	return o
}

// NewOperator returns the join or sum of a checked config. tx has the methods of a pipe.Transaction.
func NewOperator(v configdef.Values, d runner.Deps, tx join.Transaction) (pipe.Operator, error) {
	if v.String(spec.JoinTable) == "" {
		return join.NewAggregate(d, tx, join.Aggregate{
			Table: tableNamed(v.String(spec.AggregateTable)), By: v.List(spec.AggregateBy),
			Sum: v.List(spec.AggregateSum), Into: v.String(spec.AggregateInto),
		})
	}
	given, _ := spec.JoinParts(v)
	var parts []join.Part
	for _, p := range given {
		parts = append(parts, join.Part{
			Name: p.Name, Table: tableNamed(p.Table), RootOn: p.RootOn, On: p.On, Columns: p.Columns,
			Nested: p.As == "object", List: p.As == "list", Required: p.Missing == "drop",
		})
	}
	return join.New(d, tx, tableNamed(v.String(spec.JoinTable)), parts)
}

func tableNamed(name string) *regexp.Regexp {
	pattern, _ := spec.TablePattern(regexp.QuoteMeta(name))
	return pattern
}

// keepAll is the function of a task whose operator does the work.
type keepAll struct{}

func openKeepAll(context.Context) (pipe.Function, error) { return keepAll{}, nil }

// Apply implements pipe.Function.
func (keepAll) Apply(_ context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	return slices.Repeat([]pipe.Outcome{{Action: pipe.Keep}}, len(in)), nil
}

// Close implements pipe.Function.
func (keepAll) Close() error { return nil }
