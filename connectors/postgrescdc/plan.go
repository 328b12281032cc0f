package postgrescdc

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/internal/network/backoff"
)

var (
	_ connectors.Surveyor = (*source)(nil)
	_ connectors.Cleaner  = (*source)(nil)
)

func dialConfig(ctx context.Context, config map[string]string) (*conn, error) {
	s, problems := parseSettings(config["name"], config)
	if err := configdef.AsError(problems); err != nil {
		return nil, err
	}
	return s.dial(ctx)
}

// Survey implements connectors.Surveyor.
func (*source) Survey(ctx context.Context, config map[string]string) (*connectors.Survey, error) {
	c, err := dialConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	defer c.close()
	s := c.set
	v, err := s.survey(ctx, c, nil)
	if err != nil {
		return nil, err
	}
	st := &stream{
		set: s, log: slog.New(slog.DiscardHandler), unpublished: true, schema: &schema{set: s, envelope: s.Envelope},
	}
	st.polls.update(v)
	notes, err := c.keyLossNotes(ctx, v.info.pub)
	if err != nil {
		return nil, err
	}
	uncopied, err := c.uncopiedNotes(ctx, v)
	if err != nil {
		return nil, err
	}
	notes = append(notes, uncopied...)
	sizes, err := c.tableSizes(ctx)
	if err != nil {
		return nil, err
	}
	tables, bytes, polled := map[tableID]snapshot.Listed{}, map[tableID]int64{}, map[tableID]bool{}
	unlogged := map[tableID][2]string{}
	for _, f := range v.info.tables {
		t := v.tables[f.oid]
		if t == nil {
			continue
		}
		size := sizes[f.oid]
		for oid := range t.Parts {
			size.rows, size.bytes = size.rows+sizes[oid].rows, size.bytes+sizes[oid].bytes
		}
		if size.rows == 0 && size.bytes != 0 { // the statistics lack the table
			size.rows = -1
		}
		if tables[f.id], bytes[f.id] = (snapshot.Listed{Rows: size.rows}), size.bytes; t.polled {
			notes, polled[f.id] = append(notes, f.pollNote()), true
			cause, fix := s.unloggedChanges(v, &f)
			unlogged[f.id] = [2]string{cause, fix}
		}
	}
	out, err := snapshot.Survey(ctx, &snapshotConn{conn: c, s: st, defines: true}, &s.Options, tables)
	if err != nil {
		return nil, err
	}
	for i, t := range out.Tables {
		id := tableID{t.Table.Database, t.Table.Name}
		out.Tables[i].Bytes = bytes[id]
		out.Tables[i].Unlogged, out.Tables[i].UnloggedFix = unlogged[id][0], unlogged[id][1]
	}
	out.Findings, out.Notes = append(s.findings(v), out.Findings...), append(notes, out.Notes...)
	out.ContextColumns, err = c.contextColumns(ctx, v.info)
	if err != nil {
		return nil, err
	}
	return out, c.findPartialOldRows(ctx, out.Tables, polled)
}

type tableSize struct{ rows, bytes int64 }

// tableSizes estimates the sizes of all tables, by OID. pg_class has none before a table's first ANALYZE. The query
// does not measure the files of a locked table, because it would wait for the lock.
func (c *conn) tableSizes(ctx context.Context) (map[uint32]tableSize, error) {
	rows, err := c.query(ctx, `SELECT oid,
		CASE WHEN reltuples>0 THEN reltuples::int8 ELSE pg_stat_get_live_tuples(oid) END,
		CASE WHEN oid IN (SELECT relation FROM pg_locks WHERE mode='AccessExclusiveLock')
		THEN relpages*current_setting('block_size')::int8
		ELSE pg_relation_size(oid)+coalesce(pg_relation_size(nullif(reltoastrelid, 0)), 0) END
		FROM pg_class WHERE relkind='r' AND relpersistence<>'t' AND oid>=16384`)
	sizes := make(map[uint32]tableSize, len(rows))
	for _, r := range rows {
		sizes[oidOf(r[0])] = tableSize{atoi(r[1]), atoi(r[2])}
	}
	return sizes, err
}

// unloggedChanges returns SurveyedTable.Unlogged and UnloggedFix of a polled table.
func (s *settings) unloggedChanges(v *survey, f *found) (cause, fix string) {
	cause, fix = f.whyPolled()
	switch {
	case !s.feedsEvents(f.id):
		return "", ""
	case !f.unlogged && !f.owned && s.publishesInserts(v.info.pub):
		return cause + ", and the user may not publish its inserts", s.joinOwners()
	case !s.canPublishInserts(v.info, f):
		return cause + ", so the log has none of its changes", fix
	case v.changes[f.oid] > 0:
		return cause + ", and gets updates or deletes, which the log lacks", fix
	}
	return "", ""
}

// whyPolled returns the reason why a table is not published, and the remedy.
func (f *found) whyPolled() (cause, fix string) {
	cause = "has no replica identity"
	var statements []string
	for _, table := range append([]string{f.id.quoted()}, f.untold...) {
		statements = append(statements, "ALTER TABLE "+table+" REPLICA IDENTITY FULL")
	}
	fix = "add a primary key, or run " + strings.Join(statements, "; ")
	if f.unlogged {
		cause, fix = "is unlogged", "run ALTER TABLE "+f.id.quoted()+" SET LOGGED"
	} else if f.ambiguous || f.key && f.identity == "d" && !f.told {
		cause, fix = "has a deferrable primary key", "make the key NOT DEFERRABLE"
	} else if f.unfillable || f.told && len(f.untold) == 0 {
		cause, fix = "has generated columns that the log lacks", "use a primary key without them as replica identity"
	}
	return cause, fix
}

func (f *found) pollNote() connectors.Finding {
	cause, fix := f.whyPolled()
	return connectors.Finding{
		Code:  connectors.CodeTableReloaded,
		Table: f.id.String(), Fix: "to stream its changes, " + fix,
		Message: fmt.Sprintf("Table %s %s, so it is not published. It is reloaded whenever it has changed", f.id, cause),
	}
}

// cleanAttempts bounds the wait for a deleted connector's task, which may still use the slot.
const cleanAttempts = 20

// Clean implements connectors.Cleaner. It drops the slot, and the publications if only this
// connector uses them.
func (*source) Clean(ctx context.Context, config map[string]string) error {
	c, err := dialConfig(ctx, config)
	if err != nil {
		return err
	}
	defer c.close()
	s := c.set
	if s.copySlot { // both belong to another connector
		return nil
	}
	for attempt := range cleanAttempts {
		err = c.execAtSlot(ctx, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots "+
			"WHERE database=current_database() AND slot_name="+quoteText(s.slot))
		wait := backoff.Policy{Min: 50 * time.Millisecond, Max: time.Second}
		if !connectors.IsRetriable(err) || wait.Wait(ctx, attempt) != nil {
			break
		}
	}
	if err != nil || s.shared || s.autocreate == "disabled" {
		return err
	}
	if err := c.dropInserts(ctx); err != nil {
		return err
	}
	foreign, err := c.query(ctx, "SELECT 1 FROM pg_publication WHERE NOT pg_has_role(pubowner, 'USAGE') AND pubname="+
		quoteText(s.publication))
	if err != nil || len(foreign) > 0 { // only its owner can drop it
		return err
	}
	if err := c.exec(ctx, "DROP PUBLICATION IF EXISTS "+quoteName(s.publication)); err != nil {
		return err
	}
	return c.dropGuard(ctx)
}
