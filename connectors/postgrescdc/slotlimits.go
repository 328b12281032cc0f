package postgrescdc

import (
	"context"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

const absentStandbysSQL = `SELECT string_agg(name, ', ')
FROM regexp_split_to_table(lower(current_setting('synchronized_standby_slots', true)), '[\s,"]+') name
WHERE name<>'' AND NOT pg_is_in_recovery()
  AND name NOT IN (SELECT slot_name FROM pg_replication_slots WHERE active AND slot_type='physical')`

// absentStandbys returns the names in synchronized_standby_slots that are no active physical slots.
// A primary sends no change to a failover slot before all of them have confirmed it.
func (c *conn) absentStandbys(ctx context.Context) (string, error) {
	row, err := c.one(ctx, absentStandbysSQL)
	if err != nil {
		return "", err
	}
	return row[0], nil
}

// standbyProblems names the standbys that stall the source.
func (slot *slotInfo) standbyProblems() (out cdc.Refusals) {
	if slot.absentStandbys != "" {
		out.Add(connectors.CodeServerSetting, "", "", "The server holds all changes back, because no standby reads "+
			"these slots of synchronized_standby_slots: %s", slot.absentStandbys).
			Advise("start the standby, or remove its slot with ALTER SYSTEM SET synchronized_standby_slots, and then " +
				"run SELECT pg_reload_conf()")
	}
	return out
}

// idleTimeout returns the time after which the server invalidates an unread slot, or 0 for never.
func (c *conn) idleTimeout(ctx context.Context) (time.Duration, error) {
	row, err := c.one(ctx, "SELECT setting FROM pg_settings WHERE name='idle_replication_slot_timeout'")
	if err != nil || row == nil {
		return 0, err
	}
	return time.Duration(atoi(row[0])) * time.Second, nil
}
