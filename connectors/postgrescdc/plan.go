package postgrescdc

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/internal/backoff"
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
	tables, rows := map[tableID]snapshot.Listed{}, map[uint32]int64{}
	for _, t := range v.info.tables {
		rows[t.oid] = t.rows
	}
	var notes []connectors.Finding
	for _, f := range v.info.tables {
		t := v.tables[f.oid]
		if t == nil {
			continue
		}
		var parts int64
		for oid := range t.Parts {
			parts += rows[oid]
		}
		if tables[f.id] = (snapshot.Listed{Rows: max(f.rows, parts)}); t.polled {
			notes = append(notes, f.pollNote())
		}
	}
	out, err := snapshot.Survey(ctx, &snapshotConn{conn: c, s: st, defines: true}, &s.Options, tables)
	if err != nil {
		return nil, err
	}
	out.Findings, out.Notes = append(s.findings(v), out.Findings...), append(notes, out.Notes...)
	return out, nil
}

func (f *found) pollNote() connectors.Finding {
	cause := "has no replica identity"
	fix := "add a primary key, or run ALTER TABLE " + f.id.quoted() + " REPLICA IDENTITY FULL"
	if f.unlogged {
		cause, fix = "is unlogged", "run ALTER TABLE "+f.id.quoted()+" SET LOGGED"
	} else if f.ambiguous || f.key && f.identity == "d" && !f.told {
		cause, fix = "has a deferrable primary key", "make the key NOT DEFERRABLE"
	} else if f.unfillable || f.told && len(f.untold) == 0 {
		cause, fix = "has generated columns that the log lacks", "use a primary key without them as replica identity"
	}
	return connectors.Finding{
		Table: f.id.String(), Fix: "to stream its changes, " + fix,
		Message: fmt.Sprintf("Table %s %s, so it is not published. It is reloaded whenever it has changed", f.id, cause),
	}
}

// cleanAttempts bounds the wait for a deleted connector's task, which may still use the slot.
const cleanAttempts = 20

// Clean implements connectors.Cleaner. It drops the slot, and the publication if only this connector uses it.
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
		err = c.exec(ctx, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots "+
			"WHERE database=current_database() AND slot_name="+quoteText(s.slot))
		wait := backoff.Policy{Min: 50 * time.Millisecond, Max: time.Second}
		if !connectors.IsRetriable(err) || wait.Wait(ctx, attempt) != nil {
			break
		}
	}
	if err != nil || s.shared || s.autocreate == "disabled" {
		return err
	}
	return c.exec(ctx, "DROP PUBLICATION IF EXISTS "+quoteName(s.publication))
}
