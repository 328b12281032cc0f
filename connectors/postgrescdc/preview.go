package postgrescdc

import (
	"context"
	"errors"
	"log/slog"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/connectors/record"
)

// preview reads the first rows of the captured tables. It makes no slot and no publication.
func preview(ctx context.Context, config map[string]string, most int) ([]record.Record, error) {
	s, problems := parseSettings(config["name"], config)
	if err := configdef.AsError(problems); err != nil {
		return nil, err
	}
	c, err := s.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer c.close()
	log := slog.New(slog.DiscardHandler)
	s.Shape.WarnTo(log)
	info := &serverInfo{}
	if err := s.listTables(ctx, c, info); err != nil {
		return nil, err
	}
	var ids []tableID
	for _, t := range s.wanted(info) {
		if t.readable {
			ids = append(ids, t.id)
		}
	}
	if len(ids) == 0 {
		return nil, errors.New("no table of the database matches the config, or the user may not read it")
	}
	st := &stream{
		set: s, log: log, schema: &schema{set: s, envelope: s.EnvelopeOf(s.Envelope.Connector, 0)},
		unpublished: true,
	}
	return snapshot.Preview(ctx, st.snapshotConn, ids, most)
}

// columnsChanged says which columns a table has got, lost or changed; empty: none.
func columnsChanged(old, now *shape) string {
	if old.table == nil || now.table == nil {
		return ""
	}
	types := func(sh *shape) map[string]string {
		out := map[string]string{}
		for _, c := range sh.table.Columns {
			out[c.Name] = c.Type
		}
		return out
	}
	had, has := types(old), types(now)
	var out []string
	for _, c := range now.table.Columns {
		if before, ok := had[c.Name]; !ok {
			out = append(out, "added "+c.Name+" "+c.Type)
		} else if before != c.Type {
			out = append(out, "changed "+c.Name+" from "+before+" to "+c.Type)
		}
	}
	for _, c := range old.table.Columns {
		if _, ok := has[c.Name]; !ok {
			out = append(out, "removed "+c.Name)
		}
	}
	return strings.Join(out, ", ")
}

// listTables implements connectors.Plugin.
func listTables(ctx context.Context, config map[string]string) ([]connectors.Listed, error) {
	s, problems := parseSettings(config["name"], cdc.WithPrefix(config))
	if err := configdef.AsError(problems); err != nil {
		return nil, err
	}
	c, err := s.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer c.close()
	rows, err := c.query(ctx, "SELECT n.nspname, c.relname, c.reltuples::int8 FROM pg_class c JOIN pg_namespace n ON n.oid=c.relnamespace "+
		"WHERE c.relkind IN ('r','p') AND NOT c.relispartition AND c.relpersistence='p' AND n.nspname NOT LIKE 'pg\\_%' "+
		"AND n.nspname<>'information_schema' ORDER BY 1, 2 LIMIT "+cdc.TablesMax)
	if err != nil {
		return nil, err
	}
	return s.List(s.filter.Filter, rows), nil
}
