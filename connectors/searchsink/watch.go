package searchsink

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/network/backoff"
)

// watchPause is the time between two searches for deleted indexes. Only tests change it.
var watchPause = 10 * time.Second

// watchIndexes reports the sink's own indexes that a user deletes. No write would fail, because the server creates a
// missing index. The next table event stores the finding, until a reload repairs the copy.
func (t *task) watchIndexes(ctx context.Context) error {
	if !t.v.IsSet(tables.Evolution) {
		return nil
	}
	if err := t.follower.Load(ctx); err != nil {
		return err
	}
	c := *t.client
	c.urls = slices.Clone(c.urls)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var watcher sync.WaitGroup
	t.stopWatch = func() { cancel(); watcher.Wait() }
	watcher.Go(func() {
		for suspects := map[follow.OwnTable]bool{}; backoff.Sleep(ctx, watchPause) == nil; {
			suspects = t.findDeleted(ctx, &c, suspects)
		}
	})
	return nil
}

// findDeleted returns the indexes that are missing or replaced. A finding needs two rounds in a row, so that
// the sink's own rename or rebuild of an index raises no alarm.
func (t *task) findDeleted(ctx context.Context, c *client, before map[follow.OwnTable]bool) map[follow.OwnTable]bool {
	suspects := map[follow.OwnTable]bool{}
	var findings []connectors.Finding
	for table := range t.follower.OwnTables() {
		x, err := c.readIndex(ctx, table.Target)
		if err != nil { // writes report a server that is away
			suspects[table] = before[table]
		} else {
			suspects[table] = !x.hasOwn
		}
		if suspects[table] && before[table] {
			findings = append(findings, connectors.Finding{
				Code: connectors.CodeCopyDiffers, Table: table.Source, Action: connectors.ActionReload,
				Message: fmt.Sprintf("The copy of table %s lacks its older rows, because index %s was deleted or replaced",
					table.Source, table.Target),
			})
		}
		if backoff.Sleep(ctx, watchPause/500) != nil {
			return nil
		}
	}
	slices.SortFunc(findings, func(a, b connectors.Finding) int { return cmp.Compare(a.Message, b.Message) })
	t.tc.SetFindings("deleted indexes", findings...)
	return suspects
}
