package postgrescdc

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// The names of the checks that report findings.
const (
	checkCapture = "capture"
	checkWatcher = "watcher"
	checkWaiting = "waiting"
	checkPolls   = "polls"
)

// findings lists the problems of a survey that the connector cannot repair. A running task and doctor share it.
func (s *settings) findings(v *survey) []connectors.Finding {
	out := s.serverFindings(v)
	for _, t := range v.info.tables {
		out = append(out, s.tableFindings(v, t)...)
	}
	for _, id := range v.info.unlogged {
		out = append(out, connectors.Finding{
			Table:   id.String(),
			Message: fmt.Sprintf("Table %s is unlogged, so PostgreSQL does not publish its changes", id),
			Fix:     fmt.Sprintf("run ALTER TABLE %s SET LOGGED, or exclude the table", id.quoted()),
		})
	}
	slices.SortStableFunc(out, func(a, b connectors.Finding) int { return cmp.Compare(a.Table, b.Table) })
	return out
}

// findingOf splits a sentence of the form "problem; fix."
func findingOf(table, text string) connectors.Finding {
	message, fix, _ := strings.Cut(strings.TrimSuffix(text, "."), "; ")
	return connectors.Finding{Table: table, Message: message, Fix: fix}
}

func (s *settings) serverFindings(v *survey) []connectors.Finding {
	var out []connectors.Finding
	add := func(format string, args ...any) { out = append(out, findingOf("", fmt.Sprintf(format, args...))) }
	for _, p := range v.problems {
		if p.Key != keySlot { // these only prevent a start, and the task's own copy of the slot can cause them
			add("%s", p.Message)
		}
	}
	info := v.info
	if info.pendingLevel {
		add("The server's wal_level changes at its next restart, which ends logical replication; " +
			"run ALTER SYSTEM SET wal_level='logical'")
	}
	if pub := info.pub; pub != nil && !pub.truncs && !s.SkipTruncate {
		add("Publication %s leaves out truncations; run ALTER PUBLICATION %s SET (publish = 'insert, update, delete, truncate')",
			s.publication, quoteName(s.publication))
	}
	slot := info.slot
	if slot == nil {
		return out
	}
	if slot.status == "unreserved" {
		add("At the next checkpoint, the server may invalidate slot %s, because the slot needs too much log; "+
			"check that the connector's records reach Kafka, or raise max_slot_wal_keep_size", s.slot)
	}
	if s.failover && !s.copySlot && !slot.failover {
		fix := "restart the connector's task, which changes the slot"
		if info.version < failoverSince {
			fix = "upgrade to PostgreSQL 17, or copy the slot to standbys by other means and remove " + keySlotFailover
		}
		add("Slot %s is not a failover slot although %s is true, so a failover loses it; %s", s.slot, keySlotFailover, fix)
	}
	return out
}

func (s *settings) tableFindings(v *survey, t found) []connectors.Finding {
	var out []connectors.Finding
	add := func(format string, args ...any) {
		out = append(out, findingOf(t.id.String(), fmt.Sprintf(format, args...)))
	}
	problems, _ := s.refusals(v.info, []found{t})
	for _, p := range problems {
		add("%s", p.Message)
	}
	reads := s.SnapshotMode != "no_data"
	if pub, ok := v.info.have[t.id]; ok {
		if t.hidden && reads {
			add("%s", s.rowSecurityAdvice([]string{t.id.quoted()}))
		}
		failing := t.untold
		if !t.partitioned && t.writersFail() {
			failing = []string{t.id.quoted()}
		}
		if len(failing) > 0 {
			add("All UPDATE and DELETE statements on %s fail, because the table is published and has no replica identity; "+
				"give it a primary key that is not deferrable, or run ALTER TABLE … REPLICA IDENTITY FULL", some(failing))
		}
		if v.info.lacksGenerated(t.id) && !v.info.pub.lists { // a column list may name them
			add("%s", s.generatedAdvice([]string{t.id.quoted()}))
		}
		if pub.filter != "" && s.Overrides[t.id.String()] == "" {
			add("Publication %s has a row filter for table %s, so copies lack the other rows; "+
				"remove the filter %s, or confirm it with a SELECT for the table in %s", s.publication, t.id, pub.filter, keyOverrides)
		}
	}
	now := v.tables[t.oid]
	if now == nil {
		return out
	}
	if len(now.denied) > 0 && t.readable && reads {
		add("User %q may not read the columns %s of table %s, so no snapshot can read it; run GRANT SELECT ON %s TO %s, "+
			"or exclude the columns in %s", s.user, some(now.denied), t.id, t.id.quoted(), quoteName(s.user), keyColExclude)
	}
	if now.deferrable && t.identity == "f" && !now.polled {
		add("Table %s has a deferrable key, so two rows can have one key within a transaction, and copies can lose one of them; "+
			"make the key NOT DEFERRABLE, or run ALTER TABLE %s REPLICA IDENTITY USING INDEX with another unique index",
			t.id, t.id.quoted())
	}
	return out
}

func (s *settings) rowSecurityAdvice(tables []string) string {
	return fmt.Sprintf("Row-level security may hide rows of %s from user %q, although the log has all rows; "+
		"run ALTER ROLE %s BYPASSRLS, make the user a member of the role that owns the tables, or leave them out.",
		some(tables), s.user, quoteName(s.user))
}
