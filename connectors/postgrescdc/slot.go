package postgrescdc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/internal/network/backoff"
)

// failoverSince is the first version with failover slots.
const failoverSince = 170000

// makeFailover turns an existing slot into a failover slot, if the config asks for one, and reports whether it did.
// c is a replication connection. The server would wait for a slot that is in use.
func (s *settings) makeFailover(ctx context.Context, c *conn) (bool, error) {
	if !s.failover || s.copySlot || c.major() < failoverSince/10000 {
		return false, nil
	}
	slot, err := c.slot(ctx, s.slot)
	if err != nil || slot == nil || slot.failover || slot.active {
		return false, err
	}
	return true, c.exec(ctx, "ALTER_REPLICATION_SLOT "+quoteName(s.slot)+" (FAILOVER true)")
}

// makeSlot creates the slot. It waits for open writing transactions, and then until all commits before the slot's
// position are visible: a commit that waits for a synchronous standby is in the log, but not yet visible.
func (t *source) makeSlot(
	ctx context.Context,
	s *settings,
	c *conn,
	info *serverInfo,
	tc connectors.TaskContext,
) (lsn, error) {
	repl, err := s.slotServer().dialReplication(ctx)
	if err != nil {
		return 0, err
	}
	defer repl.close()
	if err := repl.exec(
		ctx,
		"SET lock_timeout=0",
	); err != nil { // it would end the wait, which takes as long as the transactions
		return 0, err
	}
	if s.standby != nil {
		return makeStandbySlot(ctx, c, repl, tc)
	}
	options := "LOGICAL pgoutput EXPORT_SNAPSHOT"
	if s.failover || s.prefersFailover && info.version >= failoverSince {
		if info.version < failoverSince {
			return 0, configdef.Errorf("%s needs PostgreSQL 17; this server is older", configdef.Ref(keySlotFailover))
		}
		options = "LOGICAL pgoutput (SNAPSHOT 'export', FAILOVER)"
	}
	var at lsn
	var snapshot string
	if err := c.whileAnswers(ctx, "SELECT 1", tc.Moved, func() (err error) {
		at, snapshot, err = repl.createSlot(ctx, s.slot, options)
		return err
	}); err != nil {
		return 0, fmt.Errorf("cannot create slot %s: %w", s.slot, err)
	}
	tc.Logger.Info("created a replication slot", "slot", s.slot, "lsn", at)
	before, err := c.exported(ctx, snapshot)
	if err != nil {
		return 0, err
	}
	for {
		now, err := c.one(ctx, "SELECT txid_current_snapshot()")
		if err != nil {
			return 0, err
		}
		v, err := parseVisibility(now[0])
		if err != nil {
			return 0, err
		}
		late := false
		for x := range v.running {
			late = late || before.sees([]uint32{x})
		}
		if !late {
			return at, nil
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// whileAnswers runs f, which waits for the server on another connection. Meanwhile it calls moved every second, as
// long as the server answers the query on this connection.
func (c *conn) whileAnswers(ctx context.Context, query string, moved func(), f func() error) error {
	ended := make(chan struct{})
	var asks errgroup.Group
	asks.Go(cdc.Guard(func() error {
		for {
			select {
			case <-time.After(time.Second):
			case <-ended:
				return nil
			}
			if _, err := c.one(ctx, query); err != nil {
				return err
			}
			moved()
		}
	}))
	err := f()
	close(ended)
	return errors.Join(err, asks.Wait())
}

// exported is what an exported snapshot sees.
func (c *conn) exported(ctx context.Context, snapshot string) (*visibility, error) {
	for _, sql := range []string{
		beginFrozen, "SET TRANSACTION SNAPSHOT " + quoteText(snapshot),
	} {
		if err := c.exec(ctx, sql); err != nil {
			return nil, err
		}
	}
	row, err := c.one(ctx, "SELECT txid_current_snapshot()")
	if err != nil {
		return nil, err
	}
	if err := c.exec(ctx, "COMMIT"); err != nil {
		return nil, err
	}
	return parseVisibility(row[0])
}

// watchEvery is how often the server is asked what it keeps for the slot.
const watchEvery = time.Minute

// watchSlot reports how much log the server keeps for the slot, and warns if that is much: an idle slot fills the
// server's disk.
func (s *stream) watchSlot(ctx context.Context) error {
	told := false
	for {
		var slot *slotInfo
		err := s.probes.slotServer.Ask(ctx, func(ctx context.Context, c *conn) (err error) {
			slot, err = c.slot(ctx, s.set.slot)
			return err
		})
		if err == nil && slot != nil { // otherwise the stream has more to say about it
			s.retained.Store(slot.retained)
			// The stream reports nothing while nobody takes its batches.
			if last := s.said.Load(); last != nil && s.report != nil {
				now := maps.Clone(*last)
				now["slot_retained_bytes"] = strconv.FormatInt(slot.retained, 10)
				s.report(now)
			}
			if much := slot.retained > muchRetained; much != told {
				if told = much; much {
					s.log.Warn(
						"the server keeps much log for the slot, and its disk may fill: check that the connector's records reach Kafka, and that no old transaction is open",
						"slot",
						s.set.slot,
						"bytes",
						slot.retained,
					)
				}
			}
		}
		select {
		case <-time.After(watchEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// release drops the slot when nothing more is to be read: the server would keep its log for nobody.
func (t *source) release(ctx context.Context, s *settings, log *slog.Logger) error {
	var at lsn
	select {
	case at = <-t.read:
	case <-ctx.Done():
		return ctx.Err()
	}
	for attempt := 0; ; attempt++ {
		wait := backoff.Policy{Min: 50 * time.Millisecond, Max: time.Minute}.Delay(attempt)
		err := s.dropSlot(ctx, at)
		if err == nil || ctx.Err() != nil {
			return ctx.Err()
		}
		if wait > time.Second {
			log.Warn(
				"the connector has read all rows, but cannot drop the slot yet; the server keeps log for the slot until it is dropped",
				"slot",
				s.slot,
				"err",
				err,
			)
		}
		if err := backoff.Sleep(ctx, wait); err != nil {
			return err
		}
	}
}

// dropSlot drops the slot, unless it was made after the place at, by somebody else.
func (s *settings) dropSlot(ctx context.Context, at lsn) error {
	c, err := s.slotServer().dial(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	return c.exec(ctx, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name="+
		quoteText(s.slot)+" AND confirmed_flush_lsn<="+quoteText(at.String()))
}

// awaitFreeSlot keeps a new connector from changing the publication of another one, which reads the same slot. It waits
// a moment for the connection of a task that has just ended.
func (s *settings) awaitFreeSlot(ctx context.Context, c *conn, info *serverInfo) error {
	const tries = 10
	for try := 0; !s.copySlot && info.slot != nil && info.slot.active && info.slot.confirmed != 0; try++ {
		if try == tries {
			return connectors.Retriable(fmt.Errorf("another connection (process %s) reads slot %s. If that is another "+
				"connector, or a pipeline of the same name in another cluster, give this one another %s or name",
				info.slot.pid, s.slot, keySlot))
		}
		if err := backoff.Sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
		now, _, err := s.inspect(ctx, c)
		if err != nil {
			return err
		}
		*info = *now
	}
	return nil
}
