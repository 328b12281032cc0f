package millrace

import (
	"slices"

	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// unpacker reads one packed batch at a time.
type unpacker struct {
	// The next batch reuses this memory, of which a handler sees nothing.
	changes []transformv1.Change
	fields  []transformv1.Field
	rows    []*transformv1.Field
}

func (u *unpacker) unpack(p *transformv1.PackedChanges, shapes []*transformv1.Change) []*transformv1.Change {
	u.changes, u.fields = resized(u.changes, len(p.Shapes)), resized(u.fields, len(p.Ends))
	u.rows = resized(u.rows, len(p.Ends))
	at, start := 0, uint32(0)
	next := func() []byte {
		value := p.Values[start:p.Ends[at]:p.Ends[at]]
		at, start = at+1, p.Ends[at]
		return value
	}
	nextRow := func(columns []*transformv1.Field) []*transformv1.Field {
		row := u.rows[at : at+len(columns)]
		for i, column := range columns {
			f := &u.fields[at]
			if f.Name, f.Type = column.Name, column.Type; p.Nulls[at] != 0 {
				f.Type = transformv1.Type_TYPE_UNSPECIFIED
			}
			f.Value, row[i] = next(), f
		}
		return row
	}
	out, transaction := make([]*transformv1.Change, len(p.Shapes)), ""
	for i := range out {
		s, c := shapes[p.Shapes[i]], &u.changes[i]
		c.Op, c.Schema, c.Table, c.Key, c.Changed = s.Op, s.Schema, s.Table, s.Key, s.Changed
		c.Origin, c.Sample, c.Group, c.CommitTimeMs = s.Origin, s.Sample, p.Groups[i], p.CommitTimesMs[i]
		c.Id, c.Context, c.Traceparent, c.Unknown = string(next()), nil, "", s.Unknown
		if id := next(); string(id) != transaction {
			transaction = string(id)
		}
		c.Transaction = transaction
		if len(p.ContextIndexes) > 0 {
			c.Context = p.Contexts[p.ContextIndexes[i]]
		}
		if len(p.Traceparents) > 0 {
			c.Traceparent = p.Traceparents[i]
		}
		c.Row, c.Before, out[i] = nextRow(s.Row), nextRow(s.Before), c
	}
	return out
}

func resized[T any](list []T, n int) []T { return slices.Grow(list[:0], n)[:n] }

// packResults replaces the results that only change columns with edits.
func packResults(r *transformv1.ChangeBatchResult, changes []*transformv1.Change) {
	type column struct {
		name   string
		kind   transformv1.Type
		remove bool
	}
	p, known, whole := &transformv1.PackedResults{}, map[column]uint32{}, r.Results[:0]
	p.EditChanges, p.EditColumns = make([]uint32, 0, len(changes)), make([]uint32, 0, len(changes))
	p.Ends = make([]uint32, 0, len(changes))
	edit := func(change int, c column, value []byte) {
		at, ok := known[c]
		if !ok {
			at, known[c] = uint32(len(p.Columns)), uint32(len(p.Columns))
			p.Columns = append(p.Columns, &transformv1.EditedColumn{Name: c.name, Type: c.kind, Remove: c.remove})
		}
		p.EditChanges, p.EditColumns = append(p.EditChanges, uint32(change)), append(p.EditColumns, at)
		p.Values = append(p.Values, value...)
		p.Ends = append(p.Ends, uint32(len(p.Values)))
	}
	for i, result := range r.Results {
		if !changesOnlyColumns(result, changes[i]) {
			p.Answered, whole = append(p.Answered, uint32(i)), append(whole, result)
			continue
		}
		row := result.Changes[0].Row // in the order of Values.appendFields
		for _, given := range changes[i].Row {
			if len(row) == 0 || row[0].Name != given.Name {
				edit(i, column{name: given.Name, remove: true}, nil)
				continue
			}
			if row[0] != given {
				edit(i, column{name: given.Name, kind: row[0].Type}, row[0].Value)
			}
			row = row[1:]
		}
		for _, added := range row {
			edit(i, column{name: added.Name, kind: added.Type}, added.Value)
		}
	}
	r.Results, r.Packed = whole, p
}

func changesOnlyColumns(r *transformv1.ChangeResult, in *transformv1.Change) bool {
	if len(r.Changes) != 1 || r.State != nil || len(r.Reports) > 0 {
		return false
	}
	out := r.Changes[0]
	return out.Op == in.Op && out.Table == in.Table && out.Topic == "" && slices.Equal(out.Key, in.Key)
}
