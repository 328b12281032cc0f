package join

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// Aggregate is SELECT By, count(*), sum(Sum) FROM Table GROUP BY By, as the table Into.
type Aggregate struct {
	Table   *regexp.Regexp
	By, Sum []string
	Into    string
}

// totals is the state of a group.
type totals struct {
	Count int64
	Sums  []sum
	By    change.Row

	isNew bool
	// old is the result before the marked changes, or nil.
	old change.Row
}

// sum is exact, also for floats, so that removing a row undoes adding it.
type sum struct {
	Value big.Rat
	// Count is the number of values that are not NULL. The other counts are those of NaN and the two infinities.
	Count             int64
	NaN, Above, Below int64 `json:",omitempty"`
}

// add adds a number, or removes it if sign is -1.
func (s *sum) add(f *change.Field, sign int64) {
	s.Count += sign
	switch n := numberOf(f); {
	case n != nil:
		s.Value.Add(&s.Value, n.Mul(n, big.NewRat(sign, 1)))
	case string(f.Value) == "NaN":
		s.NaN += sign
	case strings.HasPrefix(string(f.Value), "-"):
		s.Below += sign
	default:
		s.Above += sign
	}
}

func (s *sum) text() string {
	switch {
	case s.NaN > 0 || s.Above > 0 && s.Below > 0:
		return "NaN"
	case s.Above > 0:
		return "Infinity"
	case s.Below > 0:
		return "-Infinity"
	}
	scale, _ := s.Value.FloatPrec()
	return s.Value.FloatString(scale)
}

type aggregator struct {
	engine
	Aggregate
	rows   *input
	marked map[string]*totals
}

// NewAggregate returns the operator that counts and sums by group.
func NewAggregate(d runner.Deps, tx Transaction, config Aggregate) (pipe.Operator, error) {
	a := &aggregator{Aggregate: config, marked: map[string]*totals{}}
	a.rows = &input{pattern: a.Table, needs: slices.Concat(a.By, a.Sum), check: a.checkRow, apply: a.editRow}
	a.rows.indexed, a.rows.replace = a.rows.needs, a.editRow
	a.engine = engine{
		deps: d, tx: tx, inputs: []*input{a.rows}, write: a.writeMarked, writeAll: a.writeGroups, announce: a.describe,
	}
	return a, a.open()
}

var decimalText = regexp.MustCompile(`^-?\d+(\.\d+)?$`)

// summand returns a field as a number, or nil. JSON without a schema has decimals as text.
func summand(f *change.Field) *change.Field {
	switch {
	case isNumber(f):
		return f
	case f.GetType() == change.Text && decimalText.Match(f.Value):
		return &change.Field{Type: change.Decimal, Value: f.Value}
	}
	return nil
}

func (a *aggregator) checkRow(row change.Row) error {
	for _, name := range a.Sum {
		if f := row.Get(name); f.Type != change.Null && summand(f) == nil {
			return fmt.Errorf("cannot sum column %s: its value is not a number; for decimals in Debezium's JSON, set "+
				"value.converter.schemas.enable=true or decimal.handling.mode=string in the source", name)
		}
	}
	return nil
}

func (a *aggregator) editRow(_ context.Context, e *edit) error {
	if a.rows.store(e); e.changesNothing() {
		return nil
	}
	if err := a.add(e.old, -1); err != nil {
		return err
	}
	return a.add(e.row, 1)
}

// add adds a row to its group, or removes it if sign is -1.
func (a *aggregator) add(row change.Row, sign int64) error {
	if row == nil {
		return nil
	}
	key := row.KeyText(a.By)
	t := a.marked[key]
	if t == nil {
		stored := a.tx.Get(stateKey("g", key))
		t = &totals{Sums: make([]sum, len(a.Sum)), By: a.rows.project(row, a.By), isNew: stored == nil}
		if a.marked[key] = t; stored != nil {
			if err := json.Unmarshal(stored, t); err != nil {
				return fmt.Errorf("cannot read the state: %w", err)
			}
			if a.keepsOld() {
				t.old = a.resultOf(key, t)
			}
		}
	}
	t.Count += sign
	for i, name := range a.Sum {
		if f := summand(row.Get(name)); f != nil {
			t.Sums[i].add(f, sign)
		}
	}
	return nil
}

func (a *aggregator) writeMarked(ctx context.Context) error {
	for _, key := range slices.Sorted(maps.Keys(a.marked)) {
		t, op := a.marked[key], change.Update
		stored, err := json.Marshal(t)
		switch {
		case err != nil:
			return err
		case t.Count == 0 && t.isNew:
			continue
		case t.Count == 0:
			op, stored = change.Delete, nil
		case t.isNew:
			op = change.Insert
		}
		a.tx.Put(stateKey("g", key), stored)
		if err := a.shapeResults(); err != nil {
			return err
		}
		result := a.resultOf(key, t)
		if err := a.emit(ctx, op, result, t.old, a.label(), result[1+len(t.By):].Names()); err != nil {
			return err
		}
	}
	clear(a.marked)
	return nil
}

// describe repeats an event of the input for the table of the results. A reload of the input also reloads the results,
// so that a sink removes the groups of an earlier connector.
func (a *aggregator) describe(ctx context.Context, _ *kafka.Fetched, e tableevent.Event) error {
	if a.rows.shape.Table == nil || e.Kind == connectors.TableDropped {
		return nil
	}
	if err := a.shapeResults(); err != nil {
		return err
	}
	invented := &totals{Sums: make([]sum, len(a.Sum)), By: a.rows.project(nil, a.By)}
	sample, err := a.encode(change.Insert, a.resultOf("a", invented), nil)
	if err != nil {
		return err
	}
	if a.isTruncation(&e) && !termsOf(&e).limitsAny() { // it also removes the groups that a sink has spared
		e.Confirmed = "*"
	}
	if e.Kind != connectors.TableReloadEnded || a.isTruncation(&e) { // otherwise targets of events have missed changes
		e.Cause = ""
	}
	e.Name, e.Origin, e.Definition, e.Approximate = a.sibling(e.Name), a.sibling(e.Origin), nil, false
	e.Sample = &tableevent.Sample{Key: sample.Key, Value: sample.Value}
	headers, err := e.Encode()
	if err != nil {
		return err
	}
	return a.tx.Emit(ctx, kafka.Message{Headers: append(headers, a.label().Header())})
}

// writeGroups writes the results of all groups again.
func (a *aggregator) writeGroups(ctx context.Context) (err error) {
	prefix := stateKey("g", "")
	for after := ""; err == nil; err = a.tx.Checkpoint(ctx) {
		groups := a.tx.Scan(prefix, after, chunkRows)
		if len(groups) == 0 {
			break
		}
		for _, group := range groups {
			t := &totals{}
			if err := json.Unmarshal(group.Value, t); err != nil {
				return fmt.Errorf("cannot read the state: %w", err)
			}
			a.marked[group.Key[len(prefix):]], after = t, group.Key
		}
	}
	return err
}

func (a *aggregator) label() tableevent.Label {
	from := a.rows.shape.Label
	return tableevent.Label{Topic: a.sibling(from.Topic), Table: a.sibling(from.Table)}
}

// sibling replaces the table in a qualified name by the table of the results.
func (a *aggregator) sibling(name string) string {
	return name[:strings.LastIndexByte(name, '.')+1] + a.Into
}

// The key is a column of its own, because a group's columns may be NULL.
const groupKey, rowCount, sumPrefix = "group_key", "row_count", "sum_"

func (a *aggregator) resultOf(key string, t *totals) change.Row {
	row := append(change.Row{{Name: groupKey, Type: change.Text, Value: []byte(key)}}, t.By...)
	row = append(row, &change.Field{Name: rowCount, Type: change.Integer, Value: strconv.AppendInt(nil, t.Count, 10)})
	for i, name := range a.Sum {
		f := &change.Field{Name: sumPrefix + name}
		if s := &t.Sums[i]; s.Count > 0 {
			f.Type, f.Value = change.Decimal, []byte(s.text())
		}
		row = append(row, f)
	}
	return row
}

// shapeResults sets the table of the results.
func (a *aggregator) shapeResults() error {
	if a.table != nil {
		return nil
	}
	from := a.rows.shape.Table
	t := &record.Table{Database: from.Database, Name: a.Into, Key: []int{0}}
	t.Columns = append(t.Columns, change.Column(groupKey, "varchar(255)"), change.Column(rowCount, "bigint"))
	for _, name := range a.Sum {
		declaration := "numeric"
		if c := columnOf(from, name); !c.Guessed && (c.Family == record.FamilyDecimal || change.TypeOf(c) == change.Integer) {
			declaration = fmt.Sprintf("decimal(%d,%d)", max(38, c.Length), c.Scale)
		}
		t.Columns = append(t.Columns, change.Column(sumPrefix+name, declaration))
	}
	for _, name := range a.By {
		if columnOf(t, name) != nil {
			return fmt.Errorf("the result would have column %s twice: rename it in an earlier step", name)
		}
		t.Columns = append(t.Columns, borrowColumn(name, columnOf(from, name)))
	}
	a.table = t
	return nil
}
