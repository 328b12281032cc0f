package sink

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

var (
	_ follow.Ledger     = (*task)(nil)
	_ follow.Forecaster = (*task)(nil)
)

// ownerProperty has the record of a table's owner as JSON.
const ownerProperty = "millrace.owner"

// storedTables reads and writes the owners and marks of tables in the catalog. It does not use the
// task's open tables.
type storedTables struct {
	tc  connectors.TaskContext
	cat *lake.Catalog
}

// withStored calls f for a table as the catalog has it, if it exists. An open table keeps its
// pending changes.
func (s storedTables) withStored(ctx context.Context, name string, f func(*lake.Table) error) error {
	tbl, err := lake.Open(ctx, s.cat, strings.Split(name, "."), lake.Options{Connector: s.tc.Connector})
	if lake.IsMissing(err) {
		return nil
	} else if err != nil {
		return failure(err)
	}
	defer tbl.Close()
	if s.tc.Moved != nil {
		s.tc.Moved()
	}
	return f(tbl)
}

// eachStored is withStored for several tables, with concurrent calls of f. An error ends all.
func (s storedTables) eachStored(
	ctx context.Context, names []string, f func(ctx context.Context, name string, tbl *lake.Table) error,
) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requestsAtOnce)
	for _, name := range names {
		g.Go(func() error {
			return s.withStored(ctx, name, func(tbl *lake.Table) error { return f(ctx, name, tbl) })
		})
	}
	return g.Wait()
}

// readStored calls read for those tables that exist, and returns the results by name.
func readStored[T any](
	ctx context.Context, s storedTables, names []string, read func(name string, tbl *lake.Table) (T, error),
) (map[string]T, error) {
	var mu sync.Mutex // guards: results, and orders the calls of read
	results := map[string]T{}
	err := s.eachStored(ctx, names, func(_ context.Context, name string, tbl *lake.Table) (err error) {
		mu.Lock()
		defer mu.Unlock()
		results[name], err = read(name, tbl)
		return err
	})
	if err != nil {
		return nil, err
	}
	return results, nil
}

// ReadOwners implements follow.Ledger.
func (s storedTables) ReadOwners(ctx context.Context, names []string) (map[string]guard.Owner, error) {
	return readStored(ctx, s, names, func(name string, tbl *lake.Table) (o guard.Owner, _ error) {
		if text := tbl.Properties()[ownerProperty]; text != "" && json.Unmarshal([]byte(text), &o) != nil {
			return o, fmt.Errorf("the property %s of table %s is damaged; remove it", ownerProperty, name)
		}
		return o, nil
	})
}

// TableOf implements follow.Forecaster.
func (t *task) TableOf(r *record.Record) string {
	c, _ := t.events.Read(r) // readOne reports the error
	if c == nil {
		return ""
	}
	return t.namer.Name(c.Table, r.Topic)
}

// ExpectTables implements follow.Forecaster. Put loads the tables itself, because it
// needs their records to know which have a key.
func (*task) ExpectTables(context.Context, []string) error { return nil }

// WriteOwners implements follow.Ledger.
func (s storedTables) WriteOwners(ctx context.Context, owners map[string]guard.Owner) error {
	names := slices.Collect(maps.Keys(owners))
	return s.eachStored(ctx, names, func(ctx context.Context, name string, tbl *lake.Table) error {
		text, _ := json.Marshal(owners[name]) // it has only text and booleans
		return failure(tbl.SetProperty(ctx, ownerProperty, string(text)))
	})
}

// HasTable implements follow.Ledger.
func (s storedTables) HasTable(ctx context.Context, name string) (exists bool, err error) {
	err = s.withStored(ctx, name, func(*lake.Table) error { exists = true; return nil })
	return exists, err
}
