package searchsink

import (
	"context"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
)

// indexesAtOnce bounds the concurrent requests about single indexes.
const indexesAtOnce = 16

var _ follow.Forecaster = (*indexEditor)(nil)

// TableOf implements follow.Forecaster.
func (e *indexEditor) TableOf(r *record.Record) string {
	c, _ := e.router.events.Read(r) // take reports the errors
	if c == nil {
		return ""
	}
	name, err := e.router.indexName(c.Table, r.Topic)
	if err != nil {
		return ""
	}
	return name
}

// ExpectTables implements follow.Forecaster. Only analytics needs the mappings of the indexes.
func (e *indexEditor) ExpectTables(ctx context.Context, names []string) error {
	if !e.analytics {
		return nil
	}
	c := e.collections
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return c.indexes[name] != nil })
	if found, err := readEach(ctx, names, c.load); err == nil { // otherwise the flush reports the error
		maps.Copy(c.indexes, found)
	}
	return nil
}

// readEach calls read concurrently for each distinct name, and returns the results by name.
func readEach[T any](
	ctx context.Context, names []string, read func(context.Context, string) (T, error),
) (map[string]T, error) {
	var mu sync.Mutex // guards: results
	results, started := map[string]T{}, map[string]bool{}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(indexesAtOnce)
	for _, name := range names {
		if started[name] {
			continue
		}
		started[name] = true
		g.Go(func() error {
			result, err := read(ctx, name)
			mu.Lock()
			defer mu.Unlock()
			results[name] = result
			return err
		})
	}
	return results, g.Wait()
}
