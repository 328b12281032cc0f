package postgrescdc

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/internal/network/backoff"
)

// A standby can keep the slot, decode the log and serve the chunks of snapshots. The catalog, the publication and the
// end of the log still come from the primary: a standby cannot publish tables, and does not list running transactions.
// Both servers have the same positions, so a standby that lags only looks like a stream that is behind.

const (
	keyStandbyHost = "database.standby.hostname"
	keyStandbyPort = "database.standby.port"
	// standbySince is the first major version that decodes the log on a standby.
	standbySince = 16
)

var standbyKeys = []configdef.Key{
	{
		Name: keyStandbyHost, Type: configdef.String, Default: "", Group: cdc.GroupConnection,
		Doc: "Standby of the server (PostgreSQL 16 or later) that keeps the slot, and serves log and snapshots. " +
			"It has the same login, TLS settings and tunnel. Empty: the connector reads only the primary.",
	},
	{
		Name: keyStandbyPort, Type: configdef.Int, Default: "5432", HasMin: true, Min: 1, HasMax: true, Max: 65535,
		Group: cdc.GroupConnection, Doc: "Port of the standby.",
	},
}

// parseStandby sets s.standby if the config names one. All other settings must be complete.
func (s *settings) parseStandby(v configdef.Values) {
	if host := v.String(keyStandbyHost); host != "" {
		s.standby = new(*s)
		s.standby.host, s.standby.port = host, int(v.Int(keyStandbyPort))
	}
}

// slotServer returns the settings of the server that has the slot.
func (s *settings) slotServer() *settings { return cmp.Or(s.standby, s) }

// execAtSlot runs a statement on the server that has the slot.
func (c *conn) execAtSlot(ctx context.Context, sql string) (err error) {
	if c.set.standby != nil {
		if c, err = c.set.standby.dial(ctx); err != nil {
			return err
		}
		defer c.close()
	}
	return c.exec(ctx, sql)
}

// inspectStandby checks the standby, and replaces info.slot, which is the primary's, by the standby's slot.
func (s *settings) inspectStandby(ctx context.Context, primary *conn, info *serverInfo) (cdc.Refusals, error) {
	if s.standby == nil {
		return nil, nil
	}
	c, err := s.standby.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer c.close()
	const sql = "SELECT system_identifier, pg_is_in_recovery(), current_setting('hot_standby_feedback'), " +
		"current_setting('wal_level') FROM pg_control_system()"
	origin, err := primary.one(ctx, sql)
	if err != nil {
		return nil, err
	}
	row, err := c.one(ctx, sql)
	if err != nil {
		return nil, err
	}
	var problem, fix string
	var keys configdef.Mentions
	switch {
	case row[0] != origin[0] || row[1] != "t":
		problem = "is not a standby of " + s.addr()
		fix = keys.Sprintf("if it was promoted, make it %s and remove %s", configdef.Ref(keyHost),
			configdef.Ref(keyStandbyHost))
	case c.major() < standbySince:
		problem, fix = "cannot decode the log as a standby", "upgrade to PostgreSQL 16, or remove "+keyStandbyHost
	case row[2] != "on":
		problem, fix = "would lose the slot after a vacuum of the primary", "set hot_standby_feedback=on there"
	case row[3] != "logical":
		problem, fix = "cannot decode the log", "set wal_level=logical there, and restart it"
	case s.failover:
		problem, fix = "cannot have a failover slot", "remove "+keySlotFailover
	case info.slot != nil:
		problem = fmt.Sprintf("cannot take slot %s over from the primary", s.slot)
		fix = fmt.Sprintf("run SELECT pg_drop_replication_slot(%s) on the primary, after which the source needs a "+
			"new snapshot", quoteText(s.slot))
	}
	if info.slot, err = c.slot(ctx, s.slot); err != nil || problem == "" {
		return nil, err
	}
	return cdc.Refusals{{
		Code: connectors.CodeServerSetting, Key: keyStandbyHost, Value: s.standby.host,
		Cause: "The server at " + s.standby.addr() + " " + problem, Fix: fix, Mentions: keys,
	}}, nil
}

// insertPosition returns the end of the primary's log. c is connected to the server that has the slot.
func (s *settings) insertPosition(ctx context.Context, c *conn) (row []string, err error) {
	if s.standby != nil {
		if c, err = s.dial(ctx); err != nil {
			return nil, err
		}
		defer c.close()
	}
	return c.one(ctx, "SELECT pg_current_wal_insert_lsn()")
}

// awaitReplay waits until a standby shows all that the primary has committed so far.
func (c *conn) awaitReplay(ctx context.Context, primary *conn) error {
	end, err := primary.logEnd(ctx)
	for attempt := 0; err == nil; attempt++ {
		var row []string
		row, err = c.one(ctx, "SELECT pg_last_wal_replay_lsn()>="+quoteText(end.String())+", pg_is_in_recovery()")
		switch {
		case err != nil:
		case row[1] != "t":
			return connectors.Retriable(fmt.Errorf("the server at %s is no longer a standby", c.set.addr()))
		case row[0] == "t":
			return nil
		default:
			err = backoff.Policy{Min: time.Millisecond, Max: 200 * time.Millisecond}.Wait(ctx, attempt)
		}
	}
	return err
}

// chunkConn returns the connection that reads the next chunk or its bound.
func (c *snapshotConn) chunkConn(ctx context.Context) (_ *conn, err error) {
	if c.set.standby == nil {
		return c.conn, nil
	}
	if c.standby == nil {
		if c.standby, err = c.set.standby.dial(ctx); err != nil {
			return nil, err
		}
	}
	return c.standby, c.standby.awaitReplay(ctx, c.conn)
}

// makeStandbySlot is makeSlot for repl, a replication connection to a standby.
func makeStandbySlot(ctx context.Context, primary, repl *conn, tc connectors.TaskContext) (at lsn, err error) {
	if err := repl.awaitReplay(ctx, primary); err != nil { // the slot's position must see the publication
		return 0, err
	}
	// The standby waits for a list of running transactions. Without the privilege to ask for one, any write makes the
	// primary log it within half a minute.
	row, err := primary.one(ctx, "SELECT has_function_privilege('pg_log_standby_snapshot()', 'EXECUTE')")
	if err != nil {
		return 0, err
	}
	prompt := flushLogSQL
	if row[0] == "t" {
		prompt = "SELECT pg_log_standby_snapshot()"
	}
	slot := repl.set.slot
	if err := primary.whileAnswers(ctx, prompt, tc.Moved, func() (err error) {
		at, _, err = repl.createSlot(ctx, slot, "LOGICAL pgoutput NOEXPORT_SNAPSHOT")
		return err
	}); err != nil {
		return 0, fmt.Errorf("cannot create slot %s on the standby: %w", slot, err)
	}
	tc.Logger.Info("created a replication slot on the standby", "slot", slot, "lsn", at)
	return at, nil
}
