package sqlsink

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// displacer lets a row of the source win over the kept rows that have its unique values. The source
// lacks them, so no later change would make way. A user's index can be on any expression, and so
// only trials can find these rows.
type displacer struct {
	target *streamTarget
	writer *writer
}

// makeWay saves and deletes the kept rows because of which the server refuses a part of a table's
// changes. It does nothing if the cause is another one.
func (d displacer) makeWay(ctx context.Context, p, part *pending) error {
	t, name, key := d.target, p.t.Name, keyNames(p.t)
	kept, err := t.follower.KeptTable(ctx, name)
	if kept == "" || len(key) == 0 {
		return err
	}
	for _, condition := range d.suspects(p, part.changes[len(part.changes)-1]) {
		keys, err := t.readKeys(ctx, p.t, key, condition+" AND "+t.sql.hasPartner(name, kept, key))
		if err != nil {
			return err
		}
		blockers, err := findBlockers(keys, func(gone [][]string) (bool, error) {
			return d.fitsWithout(ctx, part, gone)
		})
		if err != nil {
			return err
		}
		if len(blockers) == 0 {
			continue
		}
		save := func(to follow.Destination) error { return t.saveWhere(ctx, name, t.sql.among(key, blockers), to) }
		if err := t.follower.SaveDisplaced(ctx, name, save); err != nil {
			return err
		}
		return t.deleteKeys(ctx, name, key, blockers)
	}
	return nil
}

// suspects returns conditions for the rows to try. The source's own indexes usually explain the
// refusal, and spare a search through all kept rows.
func (d displacer) suspects(p *pending, c sqldb.Change) (conditions []string) {
	if len(p.copies) > 0 && c.Row != nil {
		for _, index := range detailsOf(p.copies[0]).Unique {
			fields := slices.DeleteFunc(slices.Clone(c.Shape.Fields), func(f sqldb.Field) bool {
				return !lists(index, f.To.Name)
			})
			if condition, err := d.target.sql.hasKey(fields, c.Row); err == nil && len(fields) > 0 {
				conditions = append(conditions, condition)
			}
		}
	}
	return append(conditions, "true")
}

// fitsWithout reports whether the server would accept some changes without some rows. It changes
// nothing.
func (d displacer) fitsWithout(ctx context.Context, part *pending, keys [][]string) (fits bool, err error) {
	t := d.target
	_, err = t.tx.attempt(ctx, func() (bool, error) {
		if err := t.deleteKeys(ctx, part.t.Name, keyNames(part.t), keys); err != nil {
			return false, err
		}
		guilty, err := d.writer.write(ctx, t.tx.tx, part)
		fits = len(guilty) == 0
		return false, err
	})
	return fits, err
}

// findBlockers returns the fewest suspects without which a write fits, or nil if all are not
// enough.
func findBlockers[T any](suspects []T, fitsWithout func([]T) (bool, error)) (blockers []T, _ error) {
	if len(suspects) == 0 {
		return nil, nil
	}
	if fits, err := fitsWithout(suspects); !fits || err != nil {
		return nil, err
	}
	for len(suspects) > 0 {
		// The last one of the shortest sufficient prefix is a blocker.
		low, high := 0, len(suspects)
		for low < high {
			middle := (low + high) / 2
			fits, err := fitsWithout(slices.Concat(blockers, suspects[:middle]))
			switch {
			case err != nil:
				return nil, err
			case fits:
				high = middle
			default:
				low = middle + 1
			}
		}
		if low == 0 {
			break
		}
		blockers, suspects = append(blockers, suspects[low-1]), suspects[:low-1]
	}
	return blockers, nil
}
