package sink

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// currentSelector is selector for the rows that the shape has not retired yet, and that are not kept.
func (tgt *target) currentSelector(rows follow.Stale, kept map[digest]bool) func([]record.Datum) bool {
	selects, identity := tgt.selector(rows), tgt.digester(tgt.identityNames())
	stale := func(row []record.Datum) bool { return selects(row) && (len(kept) == 0 || !kept[identity(row)]) }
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
	kept, err := t.identitiesIn(ctx, rows.Except)
	if err != nil {
		return found, err
	}
	err = t.with(ctx, name, func(tgt *target) error {
		if err := tgt.checkShape(); err != nil {
			return err
		}
		selects := tgt.currentSelector(rows, kept)
		return failure(tgt.Scan(ctx, func(row []record.Datum) error {
			if !selects(row) {
				return nil
			}
			found.Rows++
			if len(key) > 0 && len(found.Keys) < follow.ExampleKeys {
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
