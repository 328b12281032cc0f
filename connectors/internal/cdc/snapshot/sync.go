package snapshot

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/internal/network/backoff"
)

// syncEvery is the pause between two looks at the reloads that a sync waits for.
const syncEvery = 50 * time.Millisecond

// syncResponder answers a sync when all earlier changes, repairs and reloads are emitted. It runs
// on its own goroutine, and any goroutine may call requestSync.
type syncResponder[K Name, P Place[P], T any] struct {
	logger     *slog.Logger
	only       bool
	at         *Stored
	announcer  *announcer[K]
	stream     *streamCalls[K, P]
	conns      *connPools[K, P, T]
	loads      *loadProgress[K]
	stale      *staleTables[K]
	requests   *readRequests[K, P]
	references *referenceKeeper[K, P]
	gaps       *gapTracker[K, P]
	repairer   *rowRepairer[K, P, T]

	syncs *cdc.Syncs
}

// requestSync takes a connectors.SyncSignal.
func (n *syncResponder[K, P, T]) requestSync(data string) error {
	a := n.announcer
	if !a.isOn || n.only || !a.Options.Shape.Stream {
		return cdc.ErrNoSync
	}
	return n.syncs.Signal(data)
}

// answerSyncs serves repairs, and emits StreamSynced events after them, until ctx ends.
func (n *syncResponder[K, P, T]) answerSyncs(ctx context.Context) error {
	a := n.announcer
	var order uint64 // of the answered token
	for answered := int64(0); ; {
		select {
		case <-n.syncs.Ready:
		case r := <-n.repairer.repairs:
			n.repairer.repair(ctx, r)
		case <-ctx.Done():
			return ctx.Err()
		}
		token := n.syncs.Take()
		if token == 0 {
			continue
		}
		for range len(n.repairer.repairs) {
			n.repairer.repair(ctx, <-n.repairer.repairs)
		}
		if token != answered { // a repeated signal needs only another event
			ended, err := n.awaitChanges(ctx)
			if err != nil && ctx.Err() == nil {
				n.logger.Warn("the connector cannot answer the signal sync yet, and tries again", "err", err)
				n.syncs.Add(token)
				_ = backoff.Sleep(ctx, retryPause) // the loop ends with ctx
				continue
			}
			order = ended
		}
		answered = token
		if err := n.stream.between(ctx, func() {
			n.gaps.reportGap()
			n.stale.publishIfChanged()
			e := connectors.TableEvent{Kind: connectors.StreamSynced, Token: token, Order: order, Gap: n.at.Events.gap.id}
			b := a.Batch()
			b.Records = append(b.Records, cdc.EventRecord(a.Options.Prefix, e))
		}); err != nil {
			return err
		}
	}
}

// awaitChanges returns when the stream has emitted all changes up to now, and the reloads that
// they need. It returns the ID of the last order among these.
func (n *syncResponder[K, P, T]) awaitChanges(ctx context.Context) (uint64, error) {
	if refresh := n.announcer.Refresh; refresh != nil {
		if err := refresh(ctx); err != nil {
			return 0, err
		}
	}
	c, err := n.conns.dial(ctx)
	if err != nil {
		return 0, err
	}
	end, err := c.End(ctx)
	if c.Close(); err != nil {
		return 0, err
	}
	var reached time.Time
	var order uint64
	for settled := false; ; {
		if err := n.stream.after(ctx, end, func() {
			if e := n.at.Events; !e.listed || len(e.owed) > 0 { // descriptions can request reloads
				return
			}
			reached = cmp.Or(reached, time.Now())
			n.requests.startRepeats(reached)
			n.references.requestKeys()
			settled, order = !n.loads.owesReload(reached), n.at.Events.ordered
		}); err != nil {
			return 0, err
		}
		if settled {
			return order, nil
		}
		if err := backoff.Sleep(ctx, syncEvery); err != nil {
			return 0, err
		}
	}
}
