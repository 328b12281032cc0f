package window

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

func tableOf(names ...string) *record.Table {
	t := &record.Table{Key: []int{0}}
	for _, name := range names {
		t.Columns = append(t.Columns, record.Column{Name: name})
	}
	return t
}

func chunkOf(t *record.Table, rows ...record.Row) []record.Record {
	b := cdc.NewBatch()
	for _, row := range rows {
		b.Add("t", t, record.OpRead, nil, slices.Clone(row), &record.Source{})
	}
	return b.Records
}

func ints(values ...int64) (row record.Row) {
	for _, v := range values {
		row = append(row, record.Int(v))
	}
	return row
}

// A table in memory is the judge. The chunk is read at some moment of its window. It must give each
// row that was only updated, and no row in another state than the table's last one.
func TestChunkEndsWithTheRowsOfTheTable(t *testing.T) {
	shape := tableOf("id", "a", "b")
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		table, stayed := map[int64]record.Row{}, map[int64]bool{}
		for id := range int64(6) {
			table[id], stayed[id] = ints(id, 0, 0), true
		}
		var w Window
		var chunk []record.Record
		readAt, narrowAt := random.IntN(10), random.IntN(20)
		for step := range 12 {
			if step == readAt {
				chunk = chunkOf(shape, slices.Collect(maps.Values(table))...)
			}
			if step == narrowAt && step >= readAt {
				w.Narrow(chunk)
			}
			id, value := random.Int64N(8), int64(step+1)
			switch {
			case table[id] == nil:
				table[id] = ints(id, value, value)
				w.Add(ChangeOf(record.OpCreate, shape, table[id]))
			case random.IntN(5) == 0:
				w.Add(ChangeOf(record.OpDelete, shape, table[id]))
				delete(table, id)
				delete(stayed, id)
			default:
				column := 1 + random.IntN(2)
				table[id][column] = record.Int(value)
				logged := slices.Clone(table[id])
				if random.IntN(2) == 0 {
					logged[3-column] = record.Datum{}
				}
				w.Add(ChangeOf(record.OpUpdate, shape, logged))
			}
		}
		chunk, ok := w.Apply(chunk)
		for _, r := range chunk {
			row := r.Value.(*record.ChangeEvent).After
			if !slices.EqualFunc(row, table[row[0].Int()], record.Datum.Equal) {
				t.Fatalf("seed %d: loaded %v, but the table has %v", seed, row, table[row[0].Int()])
			}
			delete(stayed, row[0].Int())
		}
		if !ok || len(stayed) > 0 {
			t.Fatalf("seed %d: ok is %v, and the rows %v are not loaded", seed, ok, stayed)
		}
	}
}

func TestUpdateWithOtherColumns(t *testing.T) {
	read, logged := tableOf("id", "a"), tableOf("id", "b")
	var whole, part Window
	whole.Add(ChangeOf(record.OpUpdate, logged, ints(1, 5)))
	chunk, ok := whole.Apply(chunkOf(read, ints(1, 0)))
	if row := chunk[0].Value.(*record.ChangeEvent); !ok || row.Table != logged || row.After[1].Int() != 5 {
		t.Errorf("a whole row gives %+v, %v", row, ok)
	}
	part.Add(ChangeOf(record.OpUpdate, logged, record.Row{record.Int(1), {}}))
	if _, ok := part.Apply(chunkOf(read, ints(1, 0))); ok {
		t.Error("a part of a row is combined with other columns")
	}
}

func TestUpdateCancelsTheDeleteOfARepair(t *testing.T) {
	shape, b := tableOf("id", "a"), cdc.NewBatch()
	b.Add("t", shape, record.OpDelete, record.Row{record.Int(1), {}}, nil, &record.Source{})
	var w Window
	w.Add(ChangeOf(record.OpUpdate, shape, ints(1, 5)))
	chunk, _ := w.Apply(append(b.Records, chunkOf(shape, ints(1, 0))...))
	if len(chunk) != 1 || chunk[0].Value.(*record.ChangeEvent).After[1].Int() != 5 {
		t.Errorf("got %+v", chunk)
	}
}
