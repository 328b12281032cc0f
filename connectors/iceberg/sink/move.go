package sink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/iceberg-go"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
)

// CopyRows implements follow.Target.
func (t *task) CopyRows(ctx context.Context, from, to string, shard follow.Shard) error {
	if err := t.release(ctx, to); err != nil {
		return err
	}
	return t.with(ctx, from, func(tgt *target) error {
		return failure(tgt.Copy(ctx, strings.Split(to, "."), tgt.selector(follow.Stale{Shard: shard})))
	})
}

// Clear implements follow.Target. It adds an empty snapshot, so tags keep their rows, and the table
// keeps its offsets.
func (t *task) Clear(ctx context.Context, name string) error {
	if err := t.with(ctx, name, func(tgt *target) error {
		none := func(lake.RowFunc) error { return nil }
		return failure(tgt.Replace(ctx, tgt.Schema().Fields(), tgt.Schema().IdentifierFieldIDs, none))
	}); err != nil {
		return err
	}
	return t.markFilled(ctx, name, func(string) bool { return true })
}

// HasDependents is true for each table, because readers and catalogs know it by its UUID.
func (*task) HasDependents(context.Context, string) (bool, error) { return true, nil }

// MoveRows replaces the rows of a table by those of another, by column name, in one snapshot.
func (t *task) MoveRows(ctx context.Context, from, to string) error {
	return t.with(ctx, from, func(src *target) error {
		return t.with(ctx, to, func(dst *target) error {
			schema := dst.Schema()
			return failure(dst.Replace(ctx, schema.Fields(), schema.IdentifierFieldIDs, func(write lake.RowFunc) error {
				return src.Scan(ctx, dst.taking(src, write))
			}))
		})
	})
}

// taking returns a function that passes the rows of another table on in the form of tgt.
func (tgt *target) taking(src *target, write lake.RowFunc) lake.RowFunc {
	old, fields := src.Schema().Fields(), tgt.Schema().Fields()
	places, out := make([]int, len(fields)), make([]record.Datum, len(fields))
	for i, f := range fields {
		places[i] = slices.IndexFunc(old, func(o iceberg.NestedField) bool { return o.Name == f.Name })
		if places[i] < 0 { // a user's table may spell it differently
			places[i] = slices.IndexFunc(old, func(o iceberg.NestedField) bool { return strings.EqualFold(o.Name, f.Name) })
		}
	}
	return func(row []record.Datum) (err error) {
		for i, f := range fields {
			if at := places[i]; at < 0 {
				out[i], err = writeDefault(f)
			} else {
				out[i], err = movedValue(old[at].Type, f.Type, row[at])
			}
			if err == nil && f.Required && out[i].IsNull() {
				err = errors.New("it is required, but the value is null")
			}
			if err != nil {
				return connectors.WithCode(fmt.Errorf("column %q of table %s: %w", f.Name, tgt.name, err),
					connectors.CodeTableUnsuitable, "")
			}
		}
		return write(out)
	}
}

// movedValue returns a stored value for a column of another type.
func movedValue(have, want iceberg.Type, d record.Datum) (record.Datum, error) {
	_, nested := have.(iceberg.NestedType) // its IDs differ between tables
	if a, b := elementOf(have), elementOf(want); a != nil && b != nil {
		nested = a.Equals(b)
	}
	if d.IsNull() || have.Equals(want) || nested && have.Type() == want.Type() {
		return d, nil
	}
	return valueOf(&textColumn, want, record.Text(printValue(have, d)))
}
