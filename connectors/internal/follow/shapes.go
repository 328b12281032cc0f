package follow

import (
	"errors"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// withShape adds the columns of the sink's shape to a change, and sets Source.TimeUS to the time of the change.
func (f *Follower) withShape(s *State, r *record.Record, c *record.ChangeEvent) (*record.ChangeEvent, error) {
	if f.Shape == tables.Mirror {
		return c, nil
	}
	if err := f.checkShape(s, r, c); err != nil {
		return nil, configdef.Errorf("cannot write table %s with %s: %w", c.Table.Name,
			configdef.Ref(tables.TableShape+"="+f.Shape), err)
	}
	out := *c
	if out.Table = s.shaped[c.Table]; out.Table == nil {
		if s.shaped == nil || len(s.shaped) >= maxShapes {
			s.shaped = map[*record.Table]*record.Table{}
		}
		out.Table = f.Shape.Table(c.Table)
		s.shaped[c.Table] = out.Table
	}
	out.Source.TimeUS = max(tables.ChangeTime(r, c), s.SweptUS) // a sweep has the time of another clock
	out.Before, out.After = f.Shape.Row(c.Before, out.Source.TimeUS), f.Shape.Row(c.After, out.Source.TimeUS)
	for _, row := range []record.Row{out.Before, out.After} {
		if row != nil && f.Shape == tables.History && f.EndOfTime != 0 {
			row[len(row)-1] = record.Int(f.EndOfTime)
		}
	}
	return &out, nil
}

func (f *Follower) checkShape(s *State, r *record.Record, c *record.ChangeEvent) error {
	switch {
	case s == nil:
		return errors.New("the source has not described it: set table.events.enabled=true there")
	case f.Keeps != "":
		return errors.New(f.Keeps)
	case c.Op == record.OpTruncate:
		return configdef.Errorf("the source sends a truncation record: set %s=t there",
			configdef.Ref("skipped.operations"))
	case !c.Table.HasKey():
		return ErrNoKey
	case isPartialUpdate(r): // only a sink that keeps the values gets one
		return nil
	}
	for i := range min(len(c.After), len(c.Table.Columns)) {
		if column := &c.Table.Columns[i]; c.After[i].Kind == record.KindAbsent && !column.Untyped {
			return configdef.Errorf("an update lacks column %q: set %s=read in the source, or binlog_row_image=FULL",
				column.Name, configdef.Ref("toast.mode"))
		}
	}
	return nil
}

// IsOwn reports whether the follower has added a column.
func IsOwn(column string) bool {
	return column == StampColumn || column == tables.DeletedAt || column == tables.ValidFrom || column == tables.ValidTo
}

// Rows gives access to a sink's rows of type R, which have the columns of its shape.
type Rows[R any] interface {
	// Time returns a column's value in µs, or 0 for null.
	Time(row R, column string) int64
	// WithTime returns a copy of the row with another time in a column.
	WithTime(row R, column string, us int64) R
	// Equal compares the columns that the source's row has, except those of IsOwn.
	Equal(stored, row R) bool
}

// Change is a write or a delete of the current row of a key.
type Change[K comparable, R any] struct {
	Key            K
	Row            R
	Deleted        bool
	TimeUS, Offset int64
}

// Versions turns the changes of one table into the rows of a shape. The zero value is ready.
type Versions[K comparable, R any] struct {
	// ended has the latest deletes, so that the next version of their key does not begin before them.
	ended map[K]ending
}

type ending struct{ timeUS, offset int64 }

// maxEnded bounds Versions.ended. It matters only for changes of a key that have the same time at the source.
const maxEnded = 10_000

// Apply returns the row that a change retires, if any, and whether the sink must also write the change. It may replace
// c.Row. current has the stored rows of the keys, and Apply updates it. A version lasts at least 1 µs, and an
// unchanged row begins none.
func (v *Versions[K, R]) Apply(
	shape tables.Shape, rows Rows[R], current map[K]R, c *Change[K, R],
) (retired *R, write bool) {
	old, exists := current[c.Key]
	if shape == tables.SoftDelete {
		if !c.Deleted {
			current[c.Key] = c.Row
		} else if delete(current, c.Key); exists && rows.Time(old, tables.DeletedAt) == 0 {
			retired = new(rows.WithTime(old, tables.DeletedAt, c.TimeUS))
		}
		return retired, !c.Deleted
	}
	at := c.TimeUS
	switch last, ended := v.ended[c.Key]; {
	case exists && !c.Deleted && rows.Equal(old, c.Row):
		at = rows.Time(old, tables.ValidFrom)
	case exists:
		at = max(at, rows.Time(old, tables.ValidFrom)+1)
		retired = new(rows.WithTime(old, tables.ValidTo, at))
	case ended && last.offset <= c.Offset:
		at = max(at, last.timeUS)
	}
	if !c.Deleted {
		c.Row = rows.WithTime(c.Row, tables.ValidFrom, at)
		current[c.Key] = c.Row
		return retired, true
	}
	if delete(current, c.Key); v.ended == nil || len(v.ended) >= maxEnded {
		v.ended = map[K]ending{}
	}
	v.ended[c.Key] = ending{at, c.Offset}
	return retired, true
}
