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
	switch {
	case v.String(spec.JoinTable) != "":
		return joinOf(v, d)
	case v.String(spec.AggregateTable) != "":
		table := v.String(spec.AggregateTable)
		a := join.Aggregate{
			Table: tableNamed(table), By: v.List(spec.AggregateBy), Sum: v.List(spec.AggregateSum),
			Into: v.String(spec.AggregateInto),
		}
		return &pipe.StateOptions{
			Purpose:  fmt.Sprintf("aggregate %s by %v sum %v into %s", table, a.By, a.Sum, a.Into),
			Operator: func(tx *pipe.Transaction) (pipe.Operator, error) { return join.NewAggregate(d, tx, a) },
		}
	case v.Bool(spec.State):
		tables, _ := spec.TablePattern(v.String(spec.Tables))
		return &pipe.StateOptions{Purpose: "function", Tables: tables}
	}
	return nil
}

func joinOf(v configdef.Values, d runner.Deps) *pipe.StateOptions {
	root := v.String(spec.JoinTable)
	o := &pipe.StateOptions{Purpose: "join " + root}
	given, _ := spec.JoinParts(v)
	var parts []join.Part
	for _, p := range given {
		o.Purpose += fmt.Sprintf("; %s %s %v=%v %s %v %s", p.Name, p.Table, p.RootOn, p.On, p.As, p.Columns, p.Missing)
		parts = append(parts, join.Part{
			Name: p.Name, Table: tableNamed(p.Table), RootOn: p.RootOn, On: p.On, Columns: p.Columns,
			Nested: p.As == "object", List: p.As == "list", Required: p.Missing == "drop",
		})
	}
	o.Operator = func(tx *pipe.Transaction) (pipe.Operator, error) { return join.New(d, tx, tableNamed(root), parts) }
	return o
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
