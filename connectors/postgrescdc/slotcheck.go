package postgrescdc

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// slotInfo is what the catalog says of a slot.
type slotInfo struct {
	plugin, database   string
	active             bool
	pid                string
	confirmed, restart lsn
	status             string // wal_status: reserved, extended, unreserved, lost; empty before PostgreSQL 13
	retained           int64  // bytes of log that it keeps
	failover           bool
	// timedOut means that idle_replication_slot_timeout has invalidated it.
	timedOut bool
	// absentStandbys lists the inactive slots for which a failover slot waits.
	absentStandbys string
}

func (c *conn) slot(ctx context.Context, name string) (*slotInfo, error) {
	status := "''"
	if c.major() >= 13 {
		status = "coalesce(wal_status, '')"
	}
	failover := "false, false"
	if c.major() >= failoverSince/10000 {
		failover = "failover, invalidation_reason='idle_timeout'"
	}
	row, err := c.one(ctx, fmt.Sprintf("SELECT coalesce(plugin, ''), coalesce(database, ''), active, active_pid, confirmed_flush_lsn, restart_lsn, %s, "+
		"pg_wal_lsn_diff(CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END, "+
		"restart_lsn)::int8, %s FROM pg_replication_slots WHERE slot_name=%s",
		status, failover, quoteText(name)))
	if err != nil || row == nil {
		return nil, err
	}
	s := &slotInfo{plugin: row[0], database: row[1], active: row[2] == "t", pid: row[3], status: row[6], retained: atoi(row[7])}
	s.failover, s.timedOut = row[8] == "t", row[9] == "t"
	s.confirmed, _ = parseLSN(row[4]) // null where the slot was invalidated
	s.restart, _ = parseLSN(row[5])
	if s.failover {
		s.absentStandbys, err = c.absentStandbys(ctx)
	}
	return s, err
}

// lost says why a slot can't serve any more; nil: it can. p is how far the connector has read; nil: nothing yet.
func (s *settings) lost(slot *slotInfo, p *position) error {
	switch {
	case slot == nil:
		return &slotLostError{configdef.Errorf("the server at %s no longer has slot %s. The slot was dropped, or a "+
			"standby without the slot was promoted (from PostgreSQL 17 on, standbys keep the slot with %s=true); %s",
			s.addr(), s.slot, configdef.Ref(keySlotFailover), s.lostWay(p))}
	case slot.timedOut:
		return &slotLostError{configdef.Errorf("the server has invalidated slot %s, because nobody has read it within "+
			"idle_replication_slot_timeout; %s", s.slot, s.lostWay(p))}
	case slot.status == "lost" || slot.restart == 0:
		return &slotLostError{configdef.Errorf("the server has invalidated slot %s, because the slot needed more log "+
			"than max_slot_wal_keep_size allows, and has removed unread log; %s", s.slot, s.lostWay(p))}
	}
	return nil
}

// checkSlot checks that the log goes on from p without a gap. After a failover p's place may be one that the new primary's log has put to another use, with
// nothing of the old one's delivered from there: p then moves back to where the two part.
func (s *settings) checkSlot(ctx context.Context, p *position) error {
	c, err := s.slotServer().dialReplication(ctx) // which takes queries too
	if err != nil {
		return err
	}
	defer c.close()
	slot, err := c.slot(ctx, s.slot)
	if err != nil {
		return err
	}
	if err := s.slotServer().lost(slot, p); err != nil {
		return err
	}
	now, err := c.identify(ctx)
	if err != nil {
		return err
	}
	if p.system != "" && now.system != p.system {
		return &slotLostError{configdef.Errorf("the server at %s (system identifier %s) is not the server of the "+
			"stored offset (%s), so the log positions do not match; %s", s.addr(), now.system, p.system, s.lostWay(p))}
	}
	if p.timeline != 0 && now.timeline != p.timeline {
		parted, err := c.parted(ctx, now.timeline, p.timeline)
		if err != nil {
			return err
		}
		if parted == 0 {
			return &slotLostError{configdef.Errorf("the server at %s is on timeline %d, which does not continue timeline "+
				"%d of the stored offset. Check whether this is the old primary from before a failover; %s",
				s.addr(), now.timeline, p.timeline, s.lostWay(p))}
		}
		if read := max(p.last, p.txn); read > parted {
			return &slotLostError{configdef.Errorf("the server at %s had the log only up to %s when it was promoted, but "+
				"Millrace has read up to %s: the server lacks changes that Millrace has delivered; %s",
				s.addr(), parted, read, s.lostWay(p))}
		}
		p.at, p.timeline = min(p.at, parted), now.timeline
	}
	if slot.confirmed > p.at {
		return &slotLostError{configdef.Errorf("slot %s is already at %s, but Millrace has only read up to %s: the "+
			"slot was created again (after a failover?), or another client has read from it; %s",
			s.slot, slot.confirmed, p.at, s.lostWay(p))}
	}
	row, err := s.insertPosition(ctx, c)
	if err != nil {
		return err
	}
	if end, err := parseLSN(row[0]); err != nil || end < p.at {
		return errors.Join(err, &slotLostError{configdef.Errorf("the server's log ends at %s, but Millrace has read up "+
			"to %s: after a failover the server lacks changes that Millrace has delivered; %s",
			row[0], p.at, s.lostWay(p))})
	}
	return s.checkNotRestored(ctx, c, slot, p)
}

// identity tells whose log a place belongs to: standbys have their primary's, and begin a timeline of their own when they are promoted.
type identity struct {
	system   string
	timeline uint32
}

func (s *settings) identify(ctx context.Context) (identity, error) {
	c, err := s.slotServer().dialReplication(ctx)
	if err != nil {
		return identity{}, err
	}
	defer c.close()
	return c.identify(ctx)
}

// identify needs a connection for replication.
func (c *conn) identify(ctx context.Context) (identity, error) {
	row, err := c.one(ctx, "IDENTIFY_SYSTEM")
	if err != nil {
		return identity{}, err
	}
	if len(row) < 2 {
		return identity{}, connectors.Retriable(errors.New("the server does not identify itself"))
	}
	return identity{row[0], uint32(atoi(row[1]))}, nil
}

// parted is where the server's timeline left an older one; 0: it does not come from there, for all that the server knows.
func (c *conn) parted(ctx context.Context, now, old uint32) (lsn, error) {
	if now <= old { // the first one has no history
		return 0, nil
	}
	row, err := c.one(ctx, fmt.Sprintf("TIMELINE_HISTORY %d", now))
	if stateOf(err) == stateNoFile {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	if len(row) < 2 {
		return 0, connectors.Retriable(fmt.Errorf("the server does not return the history of timeline %d", now))
	}
	for line := range strings.Lines(row[1]) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == strconv.FormatUint(uint64(old), 10) {
			return parseLSN(f[1])
		}
	}
	return 0, nil
}
