package sink

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// staleKeys has the keys in the tables Except and Only of a follow.Stale.
type staleKeys struct{ except, only map[digest]bool }

func (t *task) readStaleKeys(ctx context.Context, rows follow.Stale) (keys staleKeys, err error) {
	keys.except, err = t.identitiesIn(ctx, rows.Except)
	if err == nil {
		keys.only, err = t.identitiesIn(ctx, rows.Only)
	}
	return keys, err
}

// keySelector is selector for the rows that Except and Only allow.
func (tgt *target) keySelector(rows follow.Stale, keys staleKeys) func([]record.Datum) bool {
	selects, identity := tgt.selector(rows), tgt.digester(tgt.identityNames())
	if len(keys.except) == 0 && rows.Only == "" {
		return selects
	}
	return func(row []record.Datum) bool {
		key := identity(row)
		return selects(row) && !keys.except[key] && (rows.Only == "" || keys.only[key])
	}
}

// currentSelector is keySelector for the rows that the shape has not retired yet.
func (tgt *target) currentSelector(rows follow.Stale, keys staleKeys) func([]record.Datum) bool {
	stale := tgt.keySelector(rows, keys)
	column, open := tables.DeletedAt, record.Null()
	switch tgt.queue.shape {
	case tables.Mirror:
		return stale
	case tables.History:
		column, open = tables.ValidTo, record.Int(tables.EndOfTime)
	case tables.SoftDelete:
	}
	end := slices.Index(tgt.columnNames(), column)
	return func(row []record.Datum) bool { return row[end].Equal(open) && stale(row) }
}

// Count implements follow.Target. It reads the whole table.
func (t *task) Count(
	ctx context.Context, name string, rows follow.Stale, key []string,
) (found follow.Tally, err error) {
	keys, err := t.readStaleKeys(ctx, rows)
	if err != nil {
		return found, err
	}
	err = t.with(ctx, name, func(tgt *target) error {
		if err := tgt.checkShape(); err != nil {
			return err
		}
		selects := tgt.currentSelector(rows, keys)
		return failure(tgt.Scan(ctx, func(row []record.Datum) error {
			if !selects(row) {
				return nil
			}
			found.Rows++
			if len(key) > 0 && len(found.Keys) < rows.ExampleKeys() {
				found.Keys = append(found.Keys, tgt.printColumns(row, key))
			}
			return nil
		}))
	})
	return found, err
}

func (tgt *target) printColumns(row []record.Datum, names []string) (texts []string) {
	for _, name := range names {
		if at := slices.Index(tgt.columnNames(), name); at >= 0 {
			texts = append(texts, string(printValue(tgt.Schema().Field(at).Type, row[at])))
		}
	}
	return texts
}
