package postgrescdc

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

const (
	// muchRetained is how much log a slot may keep before people are told.
	muchRetained = 1 << 30
	// longTransaction is how old a transaction may be that keeps a slot from moving on.
	longTransaction = 15 * time.Minute
)

// diagnose finds what the connector can live with until something else goes wrong.
func diagnose(ctx context.Context, config map[string]string) ([]connectors.Diagnosis, error) {
	s, problems := parseSettings("doctor", config)
	if err := configdef.AsError(problems); err != nil {
		return nil, err
	}
	c, err := s.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer c.close()
	v, err := s.survey(ctx, c, nil)
	if err != nil {
		return nil, err
	}
	info := v.info
	var out cdc.Diagnoses
	out.AddFindings(s.findings(v))
	if len(info.tables) == 0 {
		out.Add(connectors.CodeNoTables, "Check schema.include.list and table.include.list; their expressions match "+
			"schema.table.", "The config captures no table.")
	}
	var without, imageless []string
	for _, t := range info.tables {
		switch {
		case t.partitioned:
		case !t.key && t.identity != "i":
			without = append(without, t.id.String())
		case t.identity == "d":
			imageless = append(imageless, t.id.String())
		}
	}
	if len(without) > 0 {
		out.Add(connectors.CodeNoKey, "Give them a primary key, or name columns that are unique in message.key.columns.",
			"Tables without primary key: %s. A sql sink rejects their rows.", some(without))
	}
	if len(imageless) > 0 {
		out.Add(connectors.CodeLogIncomplete, "ALTER TABLE … REPLICA IDENTITY FULL, if consumers need the old rows; it "+
			"makes the server's log larger.",
			"Tables with the default replica identity: %s. Their updates and deletes have only the key of the old row, and updates lack large values that did not change.", some(imageless))
	}
	if err := s.diagnoseLog(ctx, c, info, &out); err != nil {
		return nil, err
	}
	abandoned, err := new(source).AbandonedObjects(ctx, config, []map[string]string{config})
	return append(out, abandoned...), err
}

// diagnoseLog looks at what keeps the server's log, and what may cut it.
func (s *settings) diagnoseLog(ctx context.Context, c *conn, info *serverInfo, out *cdc.Diagnoses) error {
	row, err := c.one(ctx, "SELECT current_setting('max_replication_slots'), (SELECT count(*) FROM pg_replication_slots), current_setting('max_wal_senders'), "+
		"(SELECT count(*) FROM pg_stat_replication), (SELECT setting FROM pg_settings WHERE name='max_slot_wal_keep_size'), (SELECT setting FROM pg_settings WHERE name='wal_sender_timeout')")
	if err != nil {
		return err
	}
	if free := atoi(row[0]) - atoi(row[1]); free == 0 {
		out.Add(connectors.CodeServerSetting, "Raise max_replication_slots, or drop unused slots.",
			"All %s replication slots are in use; the snapshot of tables without primary key needs one more.", row[0])
	}
	if free := atoi(row[2]) - atoi(row[3]); free == 0 {
		out.Add(connectors.CodeServerSetting, "Raise max_wal_senders.", "All %s WAL senders are in use.", row[2])
	}
	if row[4] == "-1" {
		out.Add(connectors.CodeLogRetention, "ALTER SYSTEM SET max_slot_wal_keep_size='…', to about half of the disk's "+
			"free space, and watch the slot.",
			"max_slot_wal_keep_size is not set: while the connector is stopped, its slot can fill the server's disk.")
	}
	idleTimeout, err := c.idleTimeout(ctx)
	if err != nil {
		return err
	}
	if idleTimeout > 0 && idleTimeout < 72*time.Hour { // a weekend
		out.Add(connectors.CodeLogRetention, "ALTER SYSTEM SET idle_replication_slot_timeout='72h', and reload the config.",
			"idle_replication_slot_timeout is %v: after a longer stop, the connector loses its slot.", idleTimeout)
	}
	if timeout := time.Duration(atoi(row[5])) * time.Millisecond; timeout > 0 && timeout < 2*s.status {
		out.Add(connectors.CodeServerSetting, fmt.Sprintf("Set %s below half of it.", keyStatus),
			"wal_sender_timeout is %v: the server may consider the connector dead.", timeout)
	}
	if slot := info.slot; slot != nil && slot.retained > muchRetained {
		out.Add(connectors.CodeLogRetention, "Check that the connector runs, and that no old transaction is open. If you "+
			"no longer need the connector, drop the slot.",
			"Slot %s keeps %d MB of the server's log.", s.slot, slot.retained>>20)
	}
	row, err = c.one(ctx, fmt.Sprintf("SELECT count(*), string_agg(pid::text, ', ') FROM pg_stat_activity WHERE backend_xid IS NOT NULL AND xact_start < now() - interval '%d seconds'", int(longTransaction.Seconds())))
	if err != nil {
		return err
	}
	if atoi(row[0]) > 0 {
		out.Add(connectors.CodeLogRetention, "End them: SELECT pg_terminate_backend(…).", "Sessions with write "+
			"transactions older than %v: %s. The server keeps all log since their start.",
			longTransaction, strings.TrimSpace(row[1]))
	}
	return nil
}

// leaves tells of the slot and the publication. No slot is left where the snapshot was all, and is complete.
func leaves(config map[string]string) []connectors.Diagnosis {
	s, problems := parseSettings("", config)
	if len(problems) > 0 {
		return nil
	}
	return []connectors.Diagnosis{{
		Code:    connectors.CodeLeftover,
		Message: fmt.Sprintf("Replication slot %s may still exist in database %s at %s. If so, drop it: the server keeps log for the slot until the disk is full.", s.slot, s.db, s.slotServer().addr()),
		Fix:     s.dropStatements(),
	}}
}
