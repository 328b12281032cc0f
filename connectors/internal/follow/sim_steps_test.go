package follow

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
	"github.com/millrace/millrace/worker/transform"
)

// This file runs the product's steps for the simulation, and says in plain code what they must give.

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

// simStep is a running step. It is the join.Transaction of its operator.
type simStep struct {
	kind     stepKind
	mapping  pipe.Function
	operator pipe.Operator
	state    map[string][]byte
	out      []kafka.Message
	offset   int64
}

// start opens the step again, with the state that it has stored.
func (s *simStep) start(ctx context.Context) (err error) {
	switch keys := stepKeys[s.kind]; {
	case keys == nil || s.mapping != nil:
	case keys[spec.Mapping] != "":
		s.mapping, err = worker.OpenMapping(ctx, &api.NodeRun{Name: "step", Config: keys})
	default:
		values, _ := spec.Spec().Parse(keys) // it lacks only the topics
		deps := runner.Deps{Logger: slog.New(slog.DiscardHandler), Progress: &runner.Progress{}, Pipeline: "p"}
		s.operator, err = transform.NewOperator(values, deps, s)
	}
	return err
}

func (s *simStep) apply(ctx context.Context, m kafka.Message) ([]kafka.Message, error) {
	s.offset++
	in := kafka.Fetched{
		Topic: "stream", Offset: s.offset, TimestampMS: m.TimestampMS, Key: m.Key, Value: m.Value, Headers: m.Headers,
	}
	switch {
	case s.operator != nil:
		s.out = nil
		rejected, err := s.operator.Process(ctx, &in)
		err = errors.Join(rejected, err, s.operator.Flush(ctx))
		return s.out, err
	case s.mapping != nil:
		outcomes, err := pipe.ApplyToRows(ctx, s.mapping, []kafka.Fetched{in})
		if err != nil {
			return nil, err
		}
		if outcomes[0].Action == pipe.Fail {
			return nil, errors.New(outcomes[0].Reason)
		}
		return pipe.Made(&in, &outcomes[0]), nil
	}
	return []kafka.Message{m}, nil
}

func (s *simStep) Get(key string) []byte                { return s.state[key] }
func (*simStep) StartedLate(string) bool                { return false }
func (s *simStep) Checkpoint(ctx context.Context) error { return s.operator.Flush(ctx) }
func (s *simStep) Spill(ctx context.Context) error      { return s.operator.Flush(ctx) }

func (s *simStep) Put(key string, value []byte) {
	s.state[key] = value
	if value == nil {
		delete(s.state, key)
	}
}

func (s *simStep) Scan(prefix, after string, limit int) (found []keyed.Entry) {
	for key := range maps.Keys(s.state) {
		if strings.HasPrefix(key, prefix) && key > after {
			found = append(found, keyed.Entry{Key: key, Value: s.state[key]})
		}
	}
	slices.SortFunc(found, func(a, b keyed.Entry) int { return strings.Compare(a.Key, b.Key) })
	return found[:min(limit, len(found))]
}

func (s *simStep) Emit(_ context.Context, m kafka.Message) error {
	s.out = append(s.out, m)
	return nil
}
