package change

import (
	"slices"
	"sync"

	"github.com/millrace/millrace/connectors/record"
)

// returnedTablesMax bounds the tables of a Returned.
const returnedTablesMax = 100_000

// Returned remembers the columns of a function's results. A result that lacks one of them gets NULL for it, because a
// sink would otherwise keep the row's old value. All instances of a function share one Returned.
type Returned struct {
	mu      sync.Mutex
	tables  map[OutputTable][]ReturnedColumn
	unsaved map[OutputTable]bool
	// last has the columns of the table lastOf, or is nil. Consecutive rows mostly belong to one
	// table.
	last   []ReturnedColumn
	lastOf OutputTable
}

// OutputTable names a table of results.
type OutputTable struct {
	Topic  string `json:"topic"`
	Schema string `json:"schema"`
	Name   string `json:"name"`
}

// ReturnedColumn is a column of some results.
type ReturnedColumn struct {
	Name string `json:"name"`
	// FromInput marks a column of the input table. It leaves the results when the source drops it.
	FromInput bool `json:"input,omitempty"`
}

// NewReturned returns a Returned without tables.
func NewReturned() *Returned {
	return &Returned{tables: map[OutputTable][]ReturnedColumn{}, unsaved: map[OutputTable]bool{}}
}

// Restore adds columns that an earlier task has saved.
func (r *Returned) Restore(table OutputTable, columns []ReturnedColumn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = nil
	for _, c := range columns {
		if !hasReturned(r.tables[table], c.Name) {
			r.tables[table] = append(r.tables[table], c)
		}
	}
}

// Save passes the tables with new columns to store, unless there are none. After an error, the next call passes them
// again. Results must not be written before Save has succeeded.
func (r *Returned) Save(store func(map[OutputTable][]ReturnedColumn) error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.unsaved) == 0 {
		return nil
	}
	changed := make(map[OutputTable][]ReturnedColumn, len(r.unsaved))
	for table := range r.unsaved {
		changed[table] = r.tables[table]
	}
	err := store(changed)
	if err == nil {
		clear(r.unsaved)
	}
	return err
}

func hasReturned(columns []ReturnedColumn, name string) bool {
	return slices.ContainsFunc(columns, func(c ReturnedColumn) bool { return c.Name == name })
}

// complete gives a result all columns of its table, and remembers its new ones. input is the table of its change.
func (r *Returned) complete(result *Result, topic string, input *record.Table) {
	r.mu.Lock()
	defer r.mu.Unlock()
	table := OutputTable{Topic: topic, Schema: input.Database, Name: result.Table}
	if r.last == nil || r.lastOf != table {
		r.last, r.lastOf = r.tables[table], table
	}
	known := r.last
	if slices.EqualFunc(known, result.Row, func(c ReturnedColumn, f *Field) bool { return c.Name == f.Name }) {
		return
	}
	inInput := func(name string) bool {
		return slices.ContainsFunc(input.Columns, func(c record.Column) bool { return c.Name == name })
	}
	all := slices.Clip(known)
	for _, f := range result.Row {
		if !hasReturned(all, f.Name) {
			all = append(all, ReturnedColumn{Name: f.Name, FromInput: inInput(f.Name)})
		}
	}
	row := make(Row, 0, len(all))
	for _, c := range all {
		if f := result.Row.Get(c.Name); f != nil {
			row = append(row, f)
		} else if !c.FromInput || inInput(c.Name) {
			row = append(row, &Field{Name: c.Name})
		}
	}
	result.Row = row
	fits := len(all) <= columnsMax && (known != nil || len(r.tables) < returnedTablesMax)
	if len(all) > len(known) && fits && !result.Sample {
		r.tables[table], r.unsaved[table], r.last = all, true, all
	}
}
