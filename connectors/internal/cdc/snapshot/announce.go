package snapshot

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/rowstate"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/network/backoff"
)

// A description from the catalog reaches the stream as a chunk does. The announcer reads the catalog and then the end
// of the log. The stream emits the description when it has passed that position, unless the table has changed
// meanwhile. So a description is true at its position, however far the stream is behind.

const (
	// announceEvery is the pause between two searches for abandoned and repeated reloads.
	announceEvery = 500 * time.Millisecond
	// retryPause is the pause after a failure.
	retryPause = 2 * time.Second
)

// Announcer is implemented by sources that send table events.
type Announcer[K Name] struct {
	Options *cdc.Options
	// Catalog and Envelope are those of the source's tables.
	Catalog  string
	Envelope *record.Envelope
	ID       func(schema, name string) K
	// Batch returns the batch that the stream fills. It is called on the stream's goroutine.
	Batch func() *cdc.Batch
	// Omits reports whether the stream leaves out a table although it is captured. It is called on the stream's
	// goroutine, and may be nil.
	Omits func(K) bool
	// Selects reports whether the config selects a table, which need not exist.
	Selects func(K) bool
	// LogsDDL means that the source calls RenameColumns for each change of a table's columns.
	LogsDDL bool
	// Refresh acts on all changes up to now that the log lacks. It is called on another goroutine, and may be nil.
	Refresh func(context.Context) error
}

// announcer has the settings and stores that all work on table events shares. Announce sets its
// fields before any goroutine starts. The stream's goroutine owns the contents of told and rows.
type announcer[K Name] struct {
	Announcer[K]
	// isOn is false without table events. All other fields are zero then.
	isOn bool
	// inPipeline is cdc.InPipeline, and showGap is TaskContext.ReportGap.
	inPipeline bool
	showGap    func(connectors.Gap)
	told       *directory
	// rows is nil unless the source completes changes.
	rows *rowstate.Store
}

// Announce turns table events on. It is called before Plan and Run, and before any table is requested.
func (n *Snapshot[K, P, T]) Announce(ctx context.Context, tc connectors.SourceContext, a Announcer[K]) error {
	if n.at.Events == nil {
		n.at.Events = newEvents()
	}
	told, err := loadDirectory(ctx, tc, n.at.Events.pages)
	if err != nil {
		return err
	}
	*n.announcer = announcer[K]{
		Announcer: a, isOn: true, told: told, inPipeline: cdc.InPipeline(tc), showGap: tc.ReportGap,
	}
	n.stale.staleChanged = true
	n.at.Events.doubted = n.at.Events.doubted && n.announcer.inPipeline
	return n.references.openState(ctx, tc)
}

// Announces reports whether table events are on. n may be nil.
func (n *Snapshot[K, P, T]) Announces() bool { return n != nil && n.announcer.isOn }

func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// keepAnnouncing emits the owed descriptions until ctx ends.
func (n *Snapshot[K, P, T]) keepAnnouncing(ctx context.Context) error {
	for {
		if err := n.announceOwed(ctx); err != nil {
			return err
		}
		select {
		case <-n.owed.added:
		case <-backoff.Tick(announceEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// announceOwed tries once to emit each owed description. It returns an error only if ctx has ended.
func (n *Snapshot[K, P, T]) announceOwed(ctx context.Context) error {
	var ids []K
	var isListed bool
	if err := n.stream.Do(ctx, func() {
		n.reloads.abandonReloads()
		n.gaps.reportGap()
		n.requests.startRepeats(time.Time{})
		n.references.requestKeys()
		n.stale.publishIfChanged()
		ids, isListed = n.owed.owedTables(), n.at.Events.listed
	}); err != nil {
		return err
	}
	if isListed && len(ids) == 0 {
		return nil
	}
	for group := range slices.Chunk(ids, lookupTables) {
		if err := n.announce(ctx, group); err != nil {
			if ctx.Err() == nil {
				n.Logger.Warn("the connector cannot describe its tables, and tries again", "err", err)
			}
			return backoff.Sleep(ctx, retryPause)
		}
	}
	return n.stream.Do(ctx, func() { n.at.Events.listed = true })
}

// announce looks tables up and emits their events. Tables that have changed meanwhile stay owed.
func (n *Snapshot[K, P, T]) announce(ctx context.Context, ids []K) error {
	c, err := n.conns.dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	list, err := n.catalog.lookUp(ctx, c, ids, true)
	if err != nil {
		return err
	}
	return n.stream.atLogEnd(ctx, c, func() {
		owed := n.at.Events.owed
		list = slices.DeleteFunc(list, func(l *lookup[K, T]) bool {
			return l.owed == nil || owed[l.id.String()] != l.owed || !n.catalog.current(l)
		})
		for len(list) > 0 {
			// A table that gives up its name must come before the table that takes it.
			at := max(0, slices.IndexFunc(list, n.nameIsFree))
			l := list[at]
			list = slices.Delete(list, at, at+1)
			delete(owed, l.id.String())
			if l.err != nil { // the source's checks and its snapshot report the cause
				n.Logger.Warn("the connector cannot describe a table", "table", l.id, "err", l.err)
			} else if l.Table != nil {
				n.describer.describe(l.id, &l.Description, l.owed.force)
			}
		}
	})
}

func (n *Snapshot[K, P, T]) nameIsFree(l *lookup[K, T]) bool {
	holder := n.announcer.told.byName[l.id.String()]
	return l.Table == nil || holder == nil || holder.Handle == l.Handle
}

// version counts the changes of descriptions. Any goroutine may call it.
func (a *announcer[K]) version() uint64 { return a.told.version.Load() }
