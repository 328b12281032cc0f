package postgrescdc

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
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
	out := s.contextFindings(v.info)
	for _, r := range s.serverProblems(v) {
		out = append(out, r.Finding(""))
	}
	for _, t := range v.info.tables {
		for _, r := range s.tableProblems(v, t) {
			out = append(out, r.Finding(t.id.String()))
		}
	}
	for _, id := range v.info.unlogged {
		out = append(out, connectors.Finding{
			Code: connectors.CodeLogIncomplete, Action: connectors.ActionExclude,
			Table:   id.String(),
			Message: fmt.Sprintf("Table %s is unlogged, so PostgreSQL does not publish its changes", id),
			Fix:     fmt.Sprintf("run ALTER TABLE %s SET LOGGED", id.quoted()),
		})
	}
	slices.SortStableFunc(out, func(a, b connectors.Finding) int { return cmp.Compare(a.Table, b.Table) })
	return out
}

func (s *settings) serverProblems(v *survey) (out cdc.Refusals) {
	for _, p := range v.problems {
		if p.Key != keySlot { // these only prevent a start, and the task's own copy of the slot can cause them
			out = append(out, p)
		}
	}
	info := v.info
	if info.pendingLevel {
		out.Add(connectors.CodeServerSetting, "", "",
			"The server's wal_level changes at its next restart, which ends logical replication").
			Advise("run ALTER SYSTEM SET wal_level='logical', and then SELECT pg_reload_conf()")
	}
	if pub := info.pub; pub != nil && !pub.truncs && !s.SkipTruncate {
		out.Add(connectors.CodeLogIncomplete, "", "",
			"Publication %s leaves out truncations", s.publication).
			Advise("run ALTER PUBLICATION %s SET (publish = 'insert, update, delete, truncate')", quoteName(s.publication))
	}
	slot := info.slot
	if slot == nil {
		return out
	}
	out = append(out, slot.standbyProblems()...)
	if slot.status == "unreserved" {
		out.Add(connectors.CodeLogRetention, "", "",
			"At the next checkpoint, the server may invalidate slot %s, because the slot needs too much log", s.slot).
			Advise("check that the source's records reach Kafka, or raise max_slot_wal_keep_size")
	}
	if s.failover && !s.copySlot && !slot.failover {
		fix := "restart the source's task, which changes the slot"
		if info.version < failoverSince {
			fix = "upgrade to PostgreSQL 17, or copy the slot to standbys by other means and remove " + keySlotFailover
		}
		out.Add(connectors.CodeServerSetting, "", "",
			"Slot %s is not a failover slot although %s is true, so a failover loses it", s.slot,
			configdef.Ref(keySlotFailover)).
			Advise("%s", fix)
	}
	return out
}

func (s *settings) tableProblems(v *survey, t found) cdc.Refusals {
	out, _ := s.refusals(v.info, []found{t})
	reads := s.SnapshotMode != "no_data"
	if pub, ok := v.info.have[t.id]; ok {
		if t.hidden && reads {
			out = append(out, s.rowSecurityRefusal([]string{t.id.quoted()}))
		}
		failing := t.untold
		if !t.partitioned && t.writersFail() {
			failing = []string{t.id.quoted()}
		}
		if len(failing) > 0 {
			out.Add(connectors.CodeNoKey, "", "",
				"All UPDATE and DELETE statements on %s fail, because the table is published and has no replica identity",
				some(failing)).
				Advise("give it a primary key that is not deferrable, or run ALTER TABLE … REPLICA IDENTITY FULL")
		}
		if v.info.lacksGenerated(t.id) && !v.info.pub.lists { // a column list may name them
			out = append(out, s.generatedRefusal("", "", []string{t.id.quoted()}))
		}
		if pub.filter != "" && s.Overrides[t.id.String()] == "" {
			out.Add(connectors.CodeLogIncomplete, "", "",
				"Publication %s has a row filter for table %s, so copies lack the other rows", s.publication, t.id).
				Advise("remove the filter %s, or confirm it with a SELECT for the table in %s", pub.filter,
					configdef.Ref(keyOverrides))
		}
	}
	now := v.tables[t.oid]
	if now == nil {
		return out
	}
	if len(now.denied) > 0 && t.readable && reads {
		out.Add(connectors.CodeMissingPrivilege, "", "",
			"User %q may not read the columns %s of table %s, so no snapshot can read it", s.user, some(now.denied), t.id).
			Advise("run GRANT SELECT ON %s TO %s, or exclude the columns in %s", t.id.quoted(), quoteName(s.user),
				configdef.Ref(keyColExclude))
	}
	if now.deferrable && t.identity == "f" && !now.polled {
		out.Add(connectors.CodeKeysCollide, "", "",
			"Table %s has a deferrable key, so two rows can have one key within a transaction, and copies can lose one of "+
				"them", t.id).
			Advise("make the key NOT DEFERRABLE, or run ALTER TABLE %s REPLICA IDENTITY USING INDEX with another unique "+
				"index", t.id.quoted())
	}
	return out
}

func (s *settings) rowSecurityRefusal(tables []string) *cdc.Refusal {
	return &cdc.Refusal{
		Code: connectors.CodeMissingPrivilege, Key: keyUser, Value: s.user,
		Cause: fmt.Sprintf("Row-level security may hide rows of %s from user %q, although the log has all rows",
			some(tables), s.user),
		Fix: fmt.Sprintf("run ALTER ROLE %s BYPASSRLS, make the user a member of the role that owns the tables, "+
			"or leave them out", quoteName(s.user)),
	}
}
