package snapshot

import (
	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

const (
	// firstInsert separates the numbers of rows from the log from those of a reload, which start at 1.
	firstInsert = 1 << 48
	// extendedMax bounds the cache of tables with added columns (I8).
	extendedMax = 20000
)

// rowExtender adds the connector's own columns to records: the shard, and the number of a row
// without a key. It belongs to the stream's goroutine.
type rowExtender[K Name, P Place[P]] struct {
	at         *Stored
	announcer  *announcer[K]
	reloads    *reloadEvents[K, P]
	requests   *readRequests[K, P]
	references *referenceKeeper[K, P]
	omissions  *omissionMarks[K]

	// extended caches the shapes with the added columns.
	extended map[*record.Table]*record.Table
	// numbers has the last number of each table's read.
	numbers map[K]int64
	// deleted is the number of the last change's row, which a tombstone after it needs.
	deleted int64
}

// extend adds the columns of cdc.Extension to the records of a batch. It replaces the update or
// delete of a numbered row by a reload, unless the state has the row's number.
func (n *rowExtender[K, P]) extend(b *cdc.Batch) error {
	if n.announcer.Options.Extension == (cdc.Extension{}) {
		return nil
	}
	kept := b.Records[:0]
	for _, r := range b.Records {
		keep, err := true, error(nil)
		if e, ok := r.Value.(*connectors.TableEvent); ok {
			err = n.extendEvent(e)
		} else if key, ok := r.Key.(*record.KeyRow); ok {
			keep, err = n.extendRow(b, &r, key)
		}
		if err != nil {
			return err
		}
		if keep {
			kept = append(kept, r)
		}
	}
	clear(b.Records[len(kept):])
	b.Records = kept
	return nil
}

func (n *rowExtender[K, P]) extendEvent(e *connectors.TableEvent) (err error) {
	a := n.announcer
	if a.rows != nil {
		n.reloads.followNumbers(*e)
	}
	if e.Table == nil || e.Kind == connectors.TableDropped && !e.Truncates {
		return nil
	}
	if e.Kind != connectors.TableDescribed {
		delete(n.numbers, a.ID(e.Table.Database, e.Table.Name))
	}
	if !e.Truncates {
		e.Definition = a.Options.Extension.Definition(e.Table, e.Definition)
	}
	e.Table, err = a.Options.Extension.Table(e.Table)
	return err
}

func (n *rowExtender[K, P]) extendRow(b *cdc.Batch, r *record.Record, key *record.KeyRow) (keep bool, err error) {
	a, x, t := n.announcer, n.announcer.Options.Extension, key.Table
	change, _ := r.Value.(*record.ChangeEvent) // nil for a tombstone
	added := shardOf(x, b, r)
	if x.Numbered(t) {
		number, known := n.numberOf(t, change, cdc.IsEventsOnly(r))
		if !known {
			n.requests.Repeat(a.ID(t.Database, t.Name), "has no key, and has updated or deleted rows")
			if change == nil || !n.omissions.MarksOmissions() {
				return false, nil
			}
			*r = unnumbered(change)
			return true, nil
		}
		added = append(added, record.Int(number))
	}
	if len(added) == 0 {
		return true, nil
	}
	if n.extended[t] == nil {
		if len(n.extended) >= extendedMax {
			clear(n.extended)
		}
		n.extended[t], err = x.Table(t)
		if err != nil {
			return false, err
		}
	}
	addColumns(b, r, n.extended[t], added)
	return true, nil
}

// numberOf returns the number of a change's row. change is nil for the tombstone after a delete.
// The state must not have the number of a row that no copy gets.
func (n *rowExtender[K, P]) numberOf(
	t *record.Table, change *record.ChangeEvent, isEventsOnly bool,
) (number int64, known bool) {
	a := n.announcer
	keeps := a.rows != nil && a.Options.KeepsNumbers && !isEventsOnly
	switch {
	case change == nil:
		return n.deleted, n.deleted != 0
	case change.Op == record.OpRead:
		id := a.ID(t.Database, t.Name)
		n.numbers[id]++
		number = n.numbers[id]
	case change.Op == record.OpCreate:
		n.at.Events.inserts++
		number = firstInsert + n.at.Events.inserts
	case keeps:
		number, _ = a.rows.Numbers.Take(t, change.Before)
	}
	n.deleted = number
	if keeps && number != 0 {
		a.rows.Numbers.Add(t, change.After, number)
	}
	return number, number != 0
}

// shardOf returns the value of a record's shard column, or no value without shards.
func shardOf(x cdc.Extension, b *cdc.Batch, r *record.Record) record.Row {
	if x.Shard == "" {
		return nil
	}
	return record.Row{record.Text(append(b.Bytes.Take(len(r.Topic))[:0], r.Topic...))}
}

// addColumns appends values to the rows of a record with a key, which makes them rows of table t.
func addColumns(b *cdc.Batch, r *record.Record, t *record.Table, added record.Row) {
	extend := func(row record.Row) record.Row {
		if row == nil {
			return nil
		}
		return append(append(b.Datums.Take(len(row) + len(added))[:0], row...), added...)
	}
	if key, ok := r.Key.(*record.KeyRow); ok {
		key.Table, key.Row = t, extend(key.Row)
	}
	if change, ok := r.Value.(*record.ChangeEvent); ok {
		change.Table, change.Before, change.After = t, extend(change.Before), extend(change.After)
	}
}

// completeBatch adds the connector's own columns and the state's entries to a batch.
func (n *rowExtender[K, P]) completeBatch(b *cdc.Batch) error {
	rows := n.announcer.rows
	if rows == nil {
		return n.extend(b)
	}
	n.references.followReferences(b)
	n.references.doubtReferences()
	err := n.extend(b)
	b.State, n.at.Events.state = rows.Commit()
	return err
}
