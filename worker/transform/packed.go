package transform

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

const (
	// shapeFieldsMax bounds the fields of the shapes that a function must remember between two batches.
	shapeFieldsMax = 50_000
	// tableShapesMax bounds the shapes of one table with which a change is compared.
	tableShapesMax = 32
	// packedBytesMax bounds the buffer that a call keeps.
	packedBytesMax = 1 << 20
)

// packer writes the batches of one Apply stream as PackedChanges.
type packer struct {
	shapes  []*transformv1.Change
	fields  int // of all shapes
	byTable map[*record.Table][]uint32
}

// pack returns the changes of a call. The result lasts as long as the call.
func (k *packer) pack(c *changeCall) *transformv1.PackedChanges {
	if k.fields > shapeFieldsMax || k.byTable == nil {
		k.shapes, k.fields, k.byTable = nil, 0, map[*record.Table][]uint32{}
	}
	out := &c.packed
	if cap(out.Values) > packedBytesMax {
		out.Reset()
	}
	out.Shapes, out.Groups, out.CommitTimesMs = out.Shapes[:0], out.Groups[:0], out.CommitTimesMs[:0]
	out.Contexts, out.ContextIndexes, out.ShapesKept = nil, nil, uint32(len(k.shapes))
	out.Traceparents = nil
	values, ends, nulls := out.Values[:0], out.Ends[:0], out.Nulls[:0]
	endValue := func(isNull byte) { ends, nulls = append(ends, uint32(len(values))), append(nulls, isNull) }
	for _, p := range c.pending {
		if p.sent < 0 {
			continue
		}
		x := c.batch.Changes[p.sent]
		out.Shapes = append(out.Shapes, k.shapeOf(x, p.Table, c.options.ExactValues))
		out.Groups = append(out.Groups, x.Group)
		out.CommitTimesMs = append(out.CommitTimesMs, x.CommitTimeMs)
		if len(x.Context) > 0 {
			addContext(out, x.Context, p.sent, len(c.batch.Changes))
		}
		if x.Traceparent != "" {
			if out.Traceparents == nil {
				out.Traceparents = make([]string, len(c.batch.Changes))
			}
			out.Traceparents[p.sent] = x.Traceparent
		}
		values = append(values, x.Id...)
		endValue(0)
		values = append(values, x.Transaction...)
		endValue(0)
		for _, row := range [...]change.Row{x.Row, x.Before} {
			for _, f := range row {
				values = append(values, f.Value...)
				if f.Type == change.Null {
					endValue(1)
				} else {
					endValue(0)
				}
			}
		}
	}
	out.Values, out.Ends, out.Nulls = values, ends, nulls
	out.NewShapes = k.shapes[out.ShapesKept:]
	return out
}

// addContext sets the context of one of n changes. Neighbours share an equal one.
func addContext(out *transformv1.PackedChanges, context []byte, index, n int) {
	if out.Contexts == nil {
		out.Contexts, out.ContextIndexes = [][]byte{nil}, make([]uint32, n)
	}
	if !bytes.Equal(context, out.Contexts[len(out.Contexts)-1]) {
		out.Contexts = append(out.Contexts, context)
	}
	out.ContextIndexes[index] = uint32(len(out.Contexts) - 1)
}

// shapeOf returns the index of a change's shape, which it adds if necessary.
func (k *packer) shapeOf(x *transformv1.Change, t *record.Table, hasLists bool) uint32 {
	fits := func(column, f *change.Field) bool {
		return column.Name == f.Name && (column.Type == f.Type || f.Type == change.Null)
	}
	known := k.byTable[t]
	for _, at := range known {
		s := k.shapes[at]
		isSameKind := s.Op == x.Op && s.Origin == x.Origin && s.Sample == x.Sample
		if isSameKind && slices.Equal(s.Changed, x.Changed) && slices.Equal(s.Unknown, x.Unknown) &&
			slices.EqualFunc(s.Row, x.Row, fits) && slices.EqualFunc(s.Before, x.Before, fits) {
			return at
		}
	}
	at := uint32(len(k.shapes))
	k.byTable[t] = append([]uint32{at}, known[:min(len(known), tableShapesMax-1)]...)
	k.fields += 1 + len(x.Row) + len(x.Before)
	k.shapes = append(k.shapes, &transformv1.Change{
		Op: x.Op, Schema: x.Schema, Table: x.Table, Key: x.Key, Origin: x.Origin, Sample: x.Sample, Changed: x.Changed,
		Row: columnsOf(x.Row, t, hasLists), Before: columnsOf(x.Before, t, hasLists), Unknown: x.Unknown,
	})
	return at
}

// columnsOf returns a row's fields without values. A NULL has the type of its column.
// hasLists says that the function gets arrays as items.
func columnsOf(row change.Row, t *record.Table, hasLists bool) (columns change.Row) {
	for _, f := range row {
		column := &change.Field{Name: f.Name, Type: f.Type}
		if f.Type == change.Null {
			if c := columnNamed(t, f.Name); c != nil && hasLists && isList(c) {
				column.Type = arrayType
			} else if c != nil && hasLists && isMoney(c) {
				column.Type = change.Decimal
			} else if c != nil {
				column.Type = change.TypeOf(c)
			}
		}
		columns = append(columns, column)
	}
	return columns
}

// unpack gives a packed response one result for each change of the call.
func (c *changeCall) unpack(r *transformv1.ChangeBatchResult) error {
	p, changes := r.GetPacked(), c.batch.Changes
	switch {
	case p == nil:
		return errors.New("it has no packed results")
	case len(p.Answered) != len(r.Results) || len(p.EditColumns) != len(p.Ends) || len(p.EditChanges) != len(p.Ends):
		return errors.New("the lists of its packed results differ in length")
	}
	for _, x := range changes { // the edits must not reach the input
		x.Row = append(c.codec.NewRow(len(x.Row) + 1)[:0], x.Row...)
	}
	var start uint32
	for i, end := range p.Ends {
		at, column := int(p.EditChanges[i]), int(p.EditColumns[i])
		if at >= len(changes) || column >= len(p.Columns) || end < start || int(end) > len(p.Values) {
			return fmt.Errorf("edit %d is out of range", i)
		}
		changes[at].Row = c.edit(changes[at].Row, p.Columns[column], p.Values[start:end:end])
		start = end
	}
	results := c.passAll()
	for i, at := range p.Answered {
		if int(at) >= len(results) {
			return fmt.Errorf("result %d belongs to no change", i)
		}
		results[at] = r.Results[i]
	}
	r.Results = results
	return nil
}

func (c *changeCall) edit(row change.Row, column *transformv1.EditedColumn, value []byte) change.Row {
	at := slices.IndexFunc(row, func(f *change.Field) bool { return f.Name == column.Name })
	if at < 0 {
		at, row = len(row), append(row, nil)
	}
	if column.Remove {
		return slices.Delete(row, at, at+1)
	}
	row[at] = c.codec.NewField()
	row[at].Name, row[at].Type, row[at].Value = column.Name, column.Type, value
	return row
}
