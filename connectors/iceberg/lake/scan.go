package lake

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors/record"
)

// RowFunc gets a row in the form that Upsert takes. It may change the row, which is valid only during the call.
type RowFunc func(row []record.Datum) error

// HasRows reports whether the table may have rows.
func (t *Table) HasRows() bool {
	s := t.tbl.CurrentSnapshot()
	return t.Pending() || s != nil && (s.Summary == nil || s.Summary.Properties["total-data-files"] != "0")
}

// Scan calls f for each committed row.
func (t *Table) Scan(ctx context.Context, f RowFunc) error {
	if t.tbl.CurrentSnapshot() == nil {
		return nil
	}
	tasks, err := t.wholeFiles(ctx)
	if err != nil {
		return fmt.Errorf("cannot read the manifests of table %s: %w", t.name, err)
	}
	return t.scanFiles(ctx, tasks, f)
}

// KeyOf returns the key of a row. The table must have a key.
func (t *Table) KeyOf(row []record.Datum) Key { return t.keyer.ofRow(row) }

// Lookup calls f for the committed rows with these keys. It reads only the files that have one of them. The table must
// have no pending changes.
func (t *Table) Lookup(ctx context.Context, keys []Key, f RowFunc) error {
	if len(keys) == 0 || t.tbl.CurrentSnapshot() == nil {
		return nil
	}
	defer clear(t.changed)
	for _, key := range keys {
		t.changed[key] = change{segment: 1}
	}
	found, err := t.find(ctx, nil)
	if err != nil || t.finds() && len(found) == 0 {
		return err
	}
	tasks, err := t.wholeFiles(ctx) // unlike t.files, they have the latest delete files
	if err != nil {
		return err
	}
	tasks = slices.DeleteFunc(tasks, func(task table.FileScanTask) bool {
		return t.finds() && !slices.ContainsFunc(found, func(h hits) bool { return h.f.path() == task.File.FilePath() })
	})
	return t.scanFiles(ctx, tasks, func(row []record.Datum) error {
		if _, wanted := t.changed[t.KeyOf(row)]; wanted {
			return f(row)
		}
		return nil
	})
}

func (t *Table) scanFiles(ctx context.Context, tasks []table.FileScanTask, f RowFunc) error {
	if len(tasks) == 0 {
		return nil
	}
	_, batches, err := t.tbl.Scan(table.WithMaxConcurrency(1)).ReadTasks(ctx, tasks)
	if err != nil {
		return fmt.Errorf("cannot read table %s: %w", t.name, err)
	}
	for b, err := range batches {
		if err != nil {
			return fmt.Errorf("cannot read table %s: %w", t.name, err)
		}
		if err := eachRow(b, t.Schema().NumFields(), f); err != nil {
			return err
		}
		t.opts.Moved()
	}
	return ctx.Err()
}

func eachRow(b arrow.RecordBatch, width int, f RowFunc) (err error) {
	defer b.Release()
	row := make([]record.Datum, width)
	for i := range int(b.NumRows()) {
		for at := range row {
			if row[at], err = datumAt(b.Column(at), i); err != nil {
				return lastingError{fmt.Errorf("column %s: %w", b.ColumnName(at), err)}
			}
		}
		if err := f(row); err != nil {
			return err
		}
	}
	return nil
}

// datumAt is the inverse of appender.
func datumAt(c arrow.Array, i int) (record.Datum, error) {
	if c.IsNull(i) {
		return record.Null(), nil
	}
	switch c := c.(type) {
	case array.ExtensionArray:
		if c.Storage().DataType().ID() == arrow.FIXED_SIZE_BINARY { // a UUID
			return datumAt(c.Storage(), i)
		}
	case *array.Boolean:
		if c.Value(i) {
			return record.Int(1), nil
		}
		return record.Int(0), nil
	case *array.Int32, *array.Int64, *array.Date32:
		n, err := whole(c, i)
		return record.Int(n), err
	case *array.Timestamp:
		return record.Int(int64(c.Value(i))), nil
	case *array.Time64:
		return record.Int(int64(c.Value(i))), nil
	case *array.Float32:
		return record.Float32(c.Value(i)), nil
	case *array.Float64:
		return record.Float64(c.Value(i)), nil
	case *array.Decimal128:
		high, low := c.Value(i).HighBits(), c.Value(i).LowBits()
		if high == int64(low)>>63 {
			return record.Int(int64(low)), nil
		}
		return record.Bytes(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(high)), low)), nil
	case interface{ Value(i int) string }:
		return record.Text([]byte(c.Value(i))), nil
	case interface{ Value(i int) []byte }:
		return record.Bytes(c.Value(i)), nil
	case *array.Struct, array.ListLike:
		var n Nested
		err := n.addFrom(c, i)
		return n.Datum(), err
	}
	return record.Null(), fmt.Errorf("the sink cannot read values of type %s", c.DataType())
}

// addFrom is the inverse of nestedAppender.
func (n *Nested) addFrom(c arrow.Array, i int) error {
	if c.IsNull(i) {
		n.Add(record.Null())
		return nil
	}
	var members []arrow.Array
	from, to := int64(i), int64(i+1)
	switch c := c.(type) {
	case *array.Struct:
		for f := range c.NumField() {
			members = append(members, c.Field(f))
		}
		n.Add(record.Int(int64(len(members))))
	case array.ListLike:
		members = []arrow.Array{c.ListValues()}
		if m, ok := c.(*array.Map); ok {
			members = []arrow.Array{m.Keys(), m.Items()}
		}
		from, to = c.ValueOffsets(i)
		n.Add(record.Int(to - from))
	default:
		d, err := datumAt(c, i)
		n.Add(d)
		return err
	}
	for ; from < to; from++ {
		for _, m := range members {
			if err := n.addFrom(m, int(from)); err != nil {
				return err
			}
		}
	}
	return nil
}

// DecimalText returns the digits of a decimal that is in the form that Upsert takes.
func DecimalText(d record.Datum, scale int) []byte {
	if d.Kind == record.KindInt {
		d.B = binary.BigEndian.AppendUint64(nil, uint64(d.Int()))
	}
	return record.AppendDecimal(nil, d.B, scale)
}
