package follow

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/dev/testkit/steprun"
	"github.com/millrace/millrace/internal/kafka"
)

// This file defines the simulation's steps and their expected results.

// stepKind is a step before a target, together with the comparison that is possible behind it.
type stepKind string

const (
	noStep     stepKind = "none"
	filterStep stepKind = "filter"
	// dropStep has the rows of filterStep. It reads op, so it gets deletes too, as a function does.
	dropStep stepKind = "drop"
	// Behind maskStep, comparisons leave out the column cust. Behind opaqueStep, they have no result.
	maskStep   stepKind = "mask"
	opaqueStep stepKind = "opaque"
	// changedStep ignores the updates of cust alone, and masks that column. No comparison has a
	// result behind it, so none repairs a row that a load has left out.
	changedStep stepKind = "changed"
	joinStep    stepKind = "join"
	sumStep     stepKind = "sum"
)

var stepKinds = []stepKind{noStep, filterStep, dropStep, maskStep, opaqueStep, changedStep, joinStep, sumStep}

const valueChanged = `op != "update" || "val" in changed`

var maskKeys = map[string]string{spec.Tables: simOrders, spec.Mapping: `row.change("cust", 7)`}

// stepKeys has the configs of each kind's steps.
var stepKeys = map[stepKind][]map[string]string{
	filterStep:  {{spec.Tables: simOrders, spec.Mapping: "row.cust != 1"}},
	dropStep:    {{spec.Tables: simOrders, spec.Mapping: `op == "delete" || row.cust != 1`}},
	maskStep:    {maskKeys},
	opaqueStep:  {maskKeys},
	changedStep: {{spec.Tables: simOrders, spec.Mapping: valueChanged}, maskKeys},
	joinStep: {{
		spec.JoinTable: simOrders, "join.c.table": simCustomers, "join.c.on": "cust=id", "join.c.columns": "rank",
	}},
	sumStep: {{spec.AggregateTable: simOrders, spec.AggregateBy: "cust", spec.AggregateSum: "val"}},
}

func (k stepKind) isFilter() bool { return k == filterStep || k == dropStep }

// show returns an order behind a filter or mask. The zero row stands for none.
func (k stepKind) show(order simRow) simRow {
	switch {
	case order[0] == 0, k.isFilter() && order[2] == 1:
		return simRow{}
	case k == maskStep, k == opaqueStep, k == changedStep:
		order[2] = 7
	}
	return order
}

func (k stepKind) tables() []string {
	if k == sumStep {
		return []string{simCustomers, simOrders, simTotals}
	}
	return []string{simCustomers, simOrders}
}

// isConnected reports whether the step keeps state of a table.
func (k stepKind) isConnected(table string) bool {
	return k == joinStep || k == sumStep && table != simCustomers
}

func keyColumnOf(table string) string {
	if table == simTotals {
		return "cust"
	}
	return "id"
}

// expect returns the rows that a copy of a database must have, by their keys.
func (k stepKind) expect(d simDatabase, table string) map[int64]memoryRow {
	if table == simTotals {
		return expectTotals(d)
	}
	rows := map[int64]memoryRow{}
	for key, values := range d.tables[table] {
		if table == simOrders {
			values = k.show(values)
		}
		if values[0] == 0 {
			continue
		}
		row := memoryRow{}
		for i, name := range d.columns(table) {
			row.set(name, values[i])
		}
		if table == simOrders && k == joinStep {
			row.set("c_rank", d.tables[simCustomers][values[2]][1])
		}
		rows[key] = row
	}
	return rows
}

func expectTotals(d simDatabase) map[int64]memoryRow {
	rows := map[int64]memoryRow{}
	for _, order := range d.tables[simOrders] {
		cust, row := order[2], memoryRow{}
		row.set("cust", cust)
		row.set("row_count", rows[cust].number("row_count")+1)
		row.set("sum_val", rows[cust].number("sum_val")+order[1])
		rows[cust] = row
	}
	return rows
}

func (r memoryRow) set(column string, value int64) {
	if value != 0 {
		r[column] = strconv.FormatInt(value, 10)
	}
}

// simStep has the running steps of a kind.
type simStep struct {
	steps []*steprun.Step
	kind  stepKind
}

// newSimStep returns steps that also transform old rows if a target of events follows them.
func newSimStep(kind stepKind, isForEvents bool) simStep {
	s := simStep{kind: kind}
	for _, keys := range stepKeys[kind] {
		if isForEvents {
			keys = maps.Clone(keys)
			keys[spec.OldRows] = ".*"
		}
		s.steps = append(s.steps, steprun.New(keys))
	}
	return s
}

func (s simStep) HasState() bool { return slices.ContainsFunc(s.steps, (*steprun.Step).HasState) }

func (s simStep) Start(ctx context.Context) (err error) {
	for _, step := range s.steps {
		err = errors.Join(err, step.Start(ctx))
	}
	return err
}

func (s simStep) Apply(ctx context.Context, m kafka.Message) (results []kafka.Message, err error) {
	results = []kafka.Message{m}
	for _, step := range s.steps {
		if results, err = applyToAll(ctx, step, results); err != nil {
			return nil, err
		}
	}
	return results, nil
}

func applyToAll(ctx context.Context, step *steprun.Step, in []kafka.Message) (out []kafka.Message, _ error) {
	for _, m := range in {
		results, err := step.Apply(ctx, m)
		if err != nil {
			return nil, err
		}
		out = append(out, results...)
	}
	return out, nil
}
