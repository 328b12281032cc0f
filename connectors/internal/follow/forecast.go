package follow

import (
	"context"

	"github.com/millrace/millrace/connectors/record"
)

// Forecaster is a target that can tell the tables of a batch beforehand. The follower then reads
// their owners together, instead of one after the other as their rows come.
type Forecaster interface {
	// TableOf returns the table for a record's rows, or "". It does no I/O. A wrong answer only costs time.
	TableOf(r *record.Record) string
	// ExpectTables lets the target read the metadata of several tables together. It leaves
	// the error of a single table to that table's rows.
	ExpectTables(ctx context.Context, tables []string) error
}

// TablesOf returns the distinct tables of some records. It calls tableOf once for each topic and
// source table.
func TablesOf(records []record.Record, tableOf func(*record.Record) string) (names []string) {
	type origin struct {
		topic string
		table *record.Table
	}
	seen, listed := map[origin]bool{}, map[string]bool{"": true}
	var last origin
	for i := range records {
		r := &records[i]
		from := origin{topic: r.Topic}
		if c, isChange := r.Value.(*record.ChangeEvent); isChange {
			from.table = c.Table
		}
		if r.Value == nil || from == last || seen[from] {
			continue
		}
		seen[from], last = true, from
		if name := tableOf(r); !listed[name] {
			listed[name], names = true, append(names, name)
		}
	}
	return names
}

// forecast prepares a batch of several tables with a fixed number of requests.
func (f *Follower) forecast(ctx context.Context, records []record.Record) error {
	target, ok := f.target.(Forecaster)
	if !ok {
		return nil
	}
	f.owners.expected = nil
	names := TablesOf(records, target.TableOf)
	if len(names) < 2 {
		return nil
	}
	f.owners.expect(ctx, names)
	return target.ExpectTables(ctx, names)
}
