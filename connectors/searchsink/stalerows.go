package searchsink

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// rewriteStale is rewrite for the stale documents that the shape has not retired yet.
func (e *indexEditor) rewriteStale(
	ctx context.Context, name string, rows follow.Stale, change func(h *hit, old *document) []*write,
) error {
	query, shape := everything, e.follower.Shape
	if rows.Stamp > 0 {
		query = object{"bool": object{"must_not": object{"range": object{follow.StampColumn: object{"gte": rows.Stamp}}}}}
	}
	isNamed, err := e.selectIDs(ctx, rows)
	if err != nil {
		return err
	}
	needsSource := shape != tables.Mirror || rows.Column != ""
	return e.rewriter.rewrite(ctx, name, query, func(h *hit) ([]*write, error) {
		old, err := h.document()
		if err == nil && h.Source == nil && needsSource {
			err = fmt.Errorf("index %s has no _source, which shapes and shards need", h.Index)
		}
		if err != nil || !isNamed(h.ID) || !inShard(h.Source, rows.Shard) || isPast(shape, old) {
			return nil, err
		}
		return change(h, old), nil
	})
}

// selectIDs returns the test of Except and Only.
func (e *indexEditor) selectIDs(ctx context.Context, rows follow.Stale) (func(id string) bool, error) {
	except, err := e.idsIn(ctx, rows.Except)
	if err != nil {
		return nil, err
	}
	only, err := e.idsIn(ctx, rows.Only)
	return func(id string) bool { return !except[id] && (rows.Only == "" || only[id]) }, err
}

// idsIn returns the IDs of an index's documents. The name may be empty.
func (e *indexEditor) idsIn(ctx context.Context, name string) (map[string]bool, error) {
	ids := map[string]bool{}
	if name == "" {
		return ids, nil
	}
	return ids, e.rewriter.rewrite(ctx, name, everything, func(h *hit) ([]*write, error) {
		ids[h.ID] = true
		return nil, nil
	})
}

// Count implements follow.Target. The keys are the documents' IDs. It reads the documents of shapes
// and shards, because a user's mapping need not index their fields.
func (e *indexEditor) Count(
	ctx context.Context, name string, rows follow.Stale, key []string,
) (found follow.Tally, err error) {
	if rows == (follow.Stale{}) && e.follower.Shape == tables.Mirror && len(key) == 0 {
		all, err := e.server.count(ctx, name)
		if err == nil && all.Shards.Failed > 0 {
			err = errIncomplete
		}
		return follow.Tally{Rows: all.Count}, err
	}
	err = e.rewriteStale(ctx, name, rows, func(h *hit, _ *document) []*write {
		found.Rows++
		if len(found.Keys) < rows.ExampleKeys() {
			found.Keys = append(found.Keys, []string{h.ID})
		}
		return nil
	})
	return found, err
}
