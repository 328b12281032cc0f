package follow

import (
	"strconv"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/dev/testkit/steprun"
)

// This file defines the simulation's steps and their expected results.

// stepKind is a step before a target, together with the comparison that is possible behind it.
type stepKind string

const (
	noStep     stepKind = "none"
	filterStep stepKind = "filter"
	// Behind maskStep, comparisons leave out the column cust. Behind opaqueStep, they have no result.
	maskStep   stepKind = "mask"
	opaqueStep stepKind = "opaque"
	joinStep   stepKind = "join"
	sumStep    stepKind = "sum"
)

var stepKinds = []stepKind{noStep, filterStep, maskStep, opaqueStep, joinStep, sumStep}

var stepKeys = map[stepKind]map[string]string{
	filterStep: {spec.Tables: simOrders, spec.Mapping: "row.cust != 1"},
	maskStep:   {spec.Tables: simOrders, spec.Mapping: `row.change("cust", 7)`},
	opaqueStep: {spec.Tables: simOrders, spec.Mapping: `row.change("cust", 7)`},
	joinStep: {
		spec.JoinTable: simOrders, "join.c.table": simCustomers, "join.c.on": "cust=id", "join.c.columns": "rank",
	},
	sumStep: {spec.AggregateTable: simOrders, spec.AggregateBy: "cust", spec.AggregateSum: "val"},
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
		row := memoryRow{}
		for i, name := range d.columns(table) {
			row.set(name, values[i])
		}
		switch {
		case table != simOrders:
		case k == filterStep && values[2] == 1:
			continue
		case k == maskStep || k == opaqueStep:
			row.set("cust", 7)
		case k == joinStep:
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

// simStep is a running step.
type simStep struct {
	*steprun.Step
	kind stepKind
}

func newSimStep(kind stepKind) simStep { return simStep{steprun.New(stepKeys[kind]), kind} }
