package snapshot

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/network/backoff"
)

// A description from the catalog reaches the stream as a chunk does. The announcer reads the
// catalog and then the end of the log. The stream emits the description when it has passed that
// position, unless the table has changed meanwhile. So a description is true at its position,
// however far the stream is behind.

const (
	// announceEvery is the pause between two searches for abandoned and repeated reloads.
	announceEvery = 500 * time.Millisecond
	// retryPause is the pause after a failure.
	retryPause = 2 * time.Second
)

// announceLoop describes the owed tables from the catalog, and starts the periodic work of table
// events. It runs on its own goroutine.
type announceLoop[K Name, P Place[P], T any] struct {
	logger     *slog.Logger
	at         *Stored
	announcer  *announcer[K]
	stream     *streamCalls[K, P]
	conns      *connPools[K, P, T]
	stale      *staleTables[K]
	owed       *owedDescriptions[K]
	reloads    *reloadEvents[K, P]
	requests   *readRequests[K, P]
	references *referenceKeeper[K, P]
	describer  *tableDescriber[K, P]
	gaps       *gapTracker[K, P]
	catalog    *catalogReader[K, P, T]
}

// keepAnnouncing emits the owed descriptions until ctx ends.
func (n *announceLoop[K, P, T]) keepAnnouncing(ctx context.Context) error {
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
func (n *announceLoop[K, P, T]) announceOwed(ctx context.Context) error {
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
				n.logger.Warn("the connector cannot describe its tables, and tries again", "err", err)
			}
			return backoff.Sleep(ctx, retryPause)
		}
	}
	return n.stream.Do(ctx, func() { n.at.Events.listed = true })
}

// announce looks tables up and emits their events. Tables that have changed meanwhile stay owed.
func (n *announceLoop[K, P, T]) announce(ctx context.Context, ids []K) error {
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
				n.logger.Warn("the connector cannot describe a table", "table", l.id, "err", l.err)
			} else if l.Table != nil {
				n.describer.describe(l.id, &l.Description, l.owed.force)
			}
		}
	})
}

func (n *announceLoop[K, P, T]) nameIsFree(l *lookup[K, T]) bool {
	holder := n.announcer.told.byName[l.id.String()]
	return l.Table == nil || holder == nil || holder.Handle == l.Handle
}
