package derive

import (
	"encoding/json"
	"fmt"
	"hash/maphash"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/function/keyed"
)

// The columns of a sum's table, beside those of its groups.
const groupKey, rowCount, sumPrefix = "group_key", "row_count", "sum_"

var basisSeed = maphash.MakeSeed()

// sumTable returns the table of a sum, with the columns that do not depend on earlier steps.
func sumTable(s *step, into string) *table {
	from := s.input
	t := &record.Table{
		Database: from.Table.Database, Catalog: from.Table.Catalog, Name: into, Key: []int{0},
		Columns: []record.Column{change.Column(groupKey, "varchar(255)"), change.Column(rowCount, "bigint")},
	}
	topic := from.Topic[:strings.LastIndexByte(from.Topic, '.')+1] + into
	return &table{
		Table: t, Topic: topic, Rows: from.Rows, name: nameOf(t), sum: s,
	}
}

// group has the totals of the rows with equal values in the columns by.
type group struct {
	By    change.Row
	Count int64
	Sums  []total
	Basis uint64
}

// total is an exact sum. Finite is nil while all values are NULL.
type total struct {
	Finite *big.Rat
	// Other is the sum of the values that are NaN or infinite, or empty.
	Other string
}

func (t *total) add(f *change.Field) error {
	if f.Type == change.Null {
		return nil
	}
	if t.Finite == nil {
		t.Finite = new(big.Rat)
	}
	if n, ok := new(big.Rat).SetString(string(f.Value)); ok {
		t.Finite.Add(t.Finite, n)
		return nil
	}
	v, err := strconv.ParseFloat(string(f.Value), 64)
	if err != nil || !math.IsNaN(v) && !math.IsInf(v, 0) {
		return fmt.Errorf("column %s has a value that is not a number", f.Name)
	}
	earlier, _ := strconv.ParseFloat(t.Other, 64) // 0 if it is empty
	t.Other = string(record.AppendFloat(nil, earlier+v, 64))
	return nil
}

func (t *total) field(name string) *change.Field {
	if t.Finite == nil {
		return &change.Field{Name: name}
	}
	text := t.Other
	if text == "" {
		scale, _ := t.Finite.FloatPrec()
		text = t.Finite.FloatString(scale)
	}
	return &change.Field{Name: name, Type: change.Decimal, Value: []byte(text)}
}

// sum passes the rows of a sum's table. feed passes its input. The groups wait on the disk.
func (p *pass) sum(t *table, out emit, feed func(add emit) error) error {
	store, err := keyed.Open(p.engine.Dir)
	if err != nil {
		return err
	}
	defer store.Close()
	s := t.sum
	var input *record.Table
	if err := feed(func(batch []item) error {
		shape, err := p.addToGroups(s, store, batch)
		if shape != nil {
			input = shape
		}
		return err
	}); err != nil {
		return err
	}
	shape := *t.Table
	shape.Columns = slices.Clone(shape.Columns)
	for _, name := range s.by {
		shape.Columns = append(shape.Columns, borrowColumn(name, input, name))
	}
	for _, name := range s.columns {
		shape.Columns = append(shape.Columns, change.Column(sumPrefix+name, "numeric"))
	}
	results := batcher{out: out}
	if err := scan(store, "", func(g group) error {
		it := item{Topic: t.Topic, Offset: -1, Headers: loadHeaders, basis: g.Basis}
		it, err := p.withRow(s, it, &shape, g.row(s))
		if err != nil {
			return err
		}
		return results.add(it)
	}); err != nil {
		return err
	}
	return results.flush()
}

func (g *group) row(s *step) change.Row {
	row := append(change.Row{
		{Name: groupKey, Type: change.Text, Value: []byte(g.By.KeyText(s.by))},
		{Name: rowCount, Type: change.Integer, Value: strconv.AppendInt(nil, g.Count, 10)},
	}, g.By...)
	for i, name := range s.columns {
		row = append(row, g.Sums[i].field(sumPrefix+name))
	}
	return row
}

// addToGroups adds a batch to the stored groups. It returns the table of its last row, or nil.
func (p *pass) addToGroups(s *step, store *keyed.Store, batch []item) (shape *record.Table, err error) {
	groups := map[string]*group{}
	for i := range batch {
		c, err := p.rowOf(&batch[i])
		if err != nil {
			return nil, err
		} else if c == nil {
			continue
		}
		if name := c.Row.Missing(slices.Concat(s.by, s.columns)); name != "" {
			return nil, fmt.Errorf("%s cannot sum table %s, which has no column %s", s.Label, c.Table.Name, name)
		}
		key := digest(c.Row.KeyText(s.by))
		if shape = c.Table; groups[key] == nil {
			groups[key] = &group{By: c.Row.Only(s.by), Sums: make([]total, len(s.columns))}
			if stored := store.Get(key); stored != nil {
				groups[key] = &group{}
				err = json.Unmarshal(stored, groups[key])
			}
		}
		g := groups[key]
		g.Count++
		g.Basis += batch[i].basis + maphash.String(basisSeed, c.Row.KeyText(slices.Concat(c.Key, s.columns)))
		for n := 0; n < len(s.columns) && err == nil; n++ {
			err = g.Sums[n].add(c.Row.Get(s.columns[n]))
		}
		if err != nil {
			return nil, fmt.Errorf("%s cannot sum table %s: %w", s.Label, c.Table.Name, err)
		}
	}
	for key, g := range groups {
		stored, err := json.Marshal(g)
		if err != nil {
			return nil, err
		}
		store.Put(keyed.Entry{Key: key, Value: stored})
	}
	return shape, store.Err()
}
