package sink

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
)

// tablesAhead has the tables that a batch has loaded before their first rows, by name. Put closes
// the unused ones, because another pipeline may own and change them.
type tablesAhead map[string]*lake.Table

// take removes a table and returns it, or nil.
func (a tablesAhead) take(name string) *lake.Table {
	tbl := a[name]
	delete(a, name)
	return tbl
}

func (a tablesAhead) close(name string) {
	if tbl := a.take(name); tbl != nil {
		tbl.Close()
	}
}

func (a tablesAhead) closeAll() {
	for name := range a {
		a.close(name)
	}
}

// loadAhead concurrently loads the tables of a batch that are not open. It only reads, and reports
// no error: the table's first row meets it again, and so only that table is suspended.
func (t *task) loadAhead(ctx context.Context, records []record.Record) tablesAhead {
	names, keyed := t.closedTablesOf(records)
	if len(names) < 2 {
		return nil
	}
	var mu sync.Mutex // guards: loaded
	loaded, opts := tablesAhead{}, t.writerOptions()
	var outage atomic.Bool // each further table could wait for a timeout
	var g errgroup.Group
	g.SetLimit(requestsAtOnce)
	for _, name := range names {
		g.Go(func() error {
			if outage.Load() {
				return nil
			}
			tbl, err := lake.Open(ctx, t.cat, strings.Split(name, "."), opts)
			if err == nil && keyed[name] {
				err = tbl.Preload(ctx)
			}
			if err != nil && !lake.IsMissing(err) && lake.Passes(err) {
				outage.Store(true)
			}
			if t.tc.Moved != nil {
				t.tc.Moved()
			}
			if tbl != nil {
				mu.Lock()
				defer mu.Unlock()
				loaded[name] = tbl
			}
			return nil
		})
	}
	_ = g.Wait() // no call returns an error
	return loaded
}

// closedTablesOf returns the tables of a batch that are not open, and which of them get rows with a
// key. Only those need their lists of files.
func (t *task) closedTablesOf(records []record.Record) (names []string, keyed map[string]bool) {
	keyed = map[string]bool{}
	names = follow.TablesOf(records, func(r *record.Record) string {
		c, _ := t.events.Read(r) // readOne reports the error
		if c == nil {
			return ""
		}
		name := t.namer.Name(c.Table, r.Topic)
		if t.tables[name] != nil {
			return ""
		}
		if c = t.keys.Event(r, c); c != nil && c.Table.HasKey() {
			keyed[name] = true
		}
		return name
	})
	return names, keyed
}
