package postgrescdc

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// This file tells the leader whose the slots and publications on a server are. The configs of other
// connectors can have unresolved secrets, so it reads only their names.

func slotIn(config map[string]string) string {
	return cmp.Or(config[keySlot], slotName(config["name"]))
}

func publicationIn(config map[string]string) string {
	return cmp.Or(config[keyPublication], slotIn(config))
}

// HasObjects reports whether the config's slot exists.
func (*source) HasObjects(ctx context.Context, config map[string]string) (bool, error) {
	slots, err := listSlots(ctx, config, "slot_name="+quoteText(slotIn(config)))
	return len(slots) > 0, err
}

// Sparing returns a config with which Clean leaves the objects that other connectors use, or nil if
// it must remove nothing.
func (*source) Sparing(config map[string]string, others []map[string]string) map[string]string {
	config = maps.Clone(config)
	for _, other := range others {
		if other[keyDatabase] != config[keyDatabase] {
			continue
		}
		isSameServer := other[cdc.KeyHost] == config[cdc.KeyHost] && other[keyPort] == config[keyPort]
		if slotIn(other) == slotIn(config) && isSameServer {
			return nil
		}
		// A publication holds no log, so it also stays for an address that may be an alias.
		if other[keyPublication] == publicationIn(config) {
			config[keyPublication] = other[keyPublication]
		}
	}
	return config
}

// AbandonedObjects describes the idle slots on the config's server that Millrace has named, and
// that none of some connectors uses.
func (*source) AbandonedObjects(
	ctx context.Context, config map[string]string, users []map[string]string,
) (found []connectors.Diagnosis, _ error) {
	slots, err := listSlots(ctx, config, "NOT active AND slot_type='logical' AND starts_with(slot_name, 'millrace_')")
	for _, row := range slots {
		slot, database, retained := row[0], row[1], uint64(max(0, atoi(row[2])))
		if slices.ContainsFunc(users, func(user map[string]string) bool { return slotIn(user) == slot }) {
			continue
		}
		found = append(found, connectors.Diagnosis{
			Code: connectors.CodeLeftover,
			Message: fmt.Sprintf("Replication slot %s in database %s at %s:%s seems abandoned: nothing reads "+
				"it, and it holds %s of the server's log.", slot, database, config[cdc.KeyHost],
				cmp.Or(config[keyPort], "5432"), humanize.Bytes(retained)),
			Fix: "Unless a stopped source still needs it, run in that database: " +
				(&settings{slot: slot, publication: slot}).dropStatements(),
		})
	}
	return found, err
}

// dropStatements returns the SQL that removes the slot, and the publications that are not the
// user's.
func (s *settings) dropStatements() string {
	text := fmt.Sprintf("SELECT pg_drop_replication_slot(%s);", quoteText(s.slot))
	if s.shared {
		return text
	}
	return fmt.Sprintf("%s DROP PUBLICATION IF EXISTS %s, %s;", text, quoteName(s.publication),
		quoteName(s.insertPublication()))
}

// listSlots returns the name, the database and the retained bytes of the slots that meet a
// condition.
func listSlots(ctx context.Context, config map[string]string, condition string) ([][]string, error) {
	s, problems := parseSettings(config["name"], config)
	if err := configdef.AsError(problems); err != nil {
		return nil, err
	}
	c, err := s.slotServer().dial(ctx)
	if err != nil {
		return nil, err
	}
	defer c.close()
	return c.query(ctx, `SELECT slot_name, database, coalesce(pg_wal_lsn_diff(CASE WHEN pg_is_in_recovery()
		THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END, restart_lsn), 0)::int8
		FROM pg_replication_slots WHERE `+condition+" ORDER BY 1")
}
