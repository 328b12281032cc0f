package sqlsink

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// find reads the row that a record leads to. It implements connectors.Plugin.Find.
func find(ctx context.Context, config map[string]string, r *record.Record) (*connectors.Found, error) {
	v, problems := parseConfig(config)
	if len(problems) > 0 {
		return nil, configdef.AsError(problems)
	}
	events, keyer := tables.Reader{Sink: "sql"}, newKeyer(v)
	event, err := events.Read(r)
	if err == nil {
		event, err = keyer.event(r, event)
	}
	if event == nil || err != nil {
		return nil, err
	}
	row := event.After
	if row == nil {
		row = event.Before
	}
	key := event.Table.Key
	if len(key) == 0 {
		key = event.Table.RecordKey()
	}
	if len(key) == 0 || row == nil {
		return nil, nil
	}
	t, err := inspect(ctx, config)
	if err != nil {
		return nil, err
	}
	defer func() { _ = t.db.Close() }()
	namer := newTableNamer(ctx, t)
	name, err := namer.existing(ctx, namer.name(event.Table, r.Topic))
	if err != nil {
		return nil, err
	}
	tgt, out := &sqldb.Table{Name: name}, &connectors.Found{Table: t.connector.Shown() + " " + name}
	if err := newSchema(t).columns(ctx, tgt); err != nil {
		return nil, err
	}
	if len(tgt.Columns) == 0 {
		return out, nil // the sink has made no table yet
	}
	fields, places := make([]sqldb.Field, len(key)), tables.Match(event.Table, tgt.Names)
	for i, at := range key {
		if places[at] < 0 {
			return nil, fmt.Errorf("table %s has no column %s, which is part of the key", name, event.Table.Columns[at].Name)
		}
		fields[i] = sqldb.Field{At: at, From: &event.Table.Columns[at], To: &tgt.Columns[places[at]]}
	}
	place := func(c sqldb.Column) int { // people look for columns where the source has them
		i := slices.IndexFunc(event.Table.Columns, func(o record.Column) bool { return strings.EqualFold(o.Name, c.Name) })
		if i < 0 {
			return len(event.Table.Columns)
		}
		return i
	}
	tgt.Columns = slices.Clone(tgt.Columns) // fields point into the old list
	slices.SortStableFunc(tgt.Columns, func(a, b sqldb.Column) int { return cmp.Compare(place(a), place(b)) })
	return out, readRow(ctx, t, tgt, fields, row, out)
}

// readRow reads all columns of the row with a key as text.
func readRow(
	ctx context.Context, t *session, tgt *sqldb.Table, key []sqldb.Field, row record.Row, out *connectors.Found,
) error {
	condition, err := t.sql.hasKey(key, row)
	if err != nil {
		return err
	}
	pool, _, _, err := t.connector.Open(ctx)
	if err != nil {
		return err
	}
	defer pool.Close()
	selected := make([]string, len(tgt.Columns))
	for i, col := range tgt.Columns {
		selected[i] = t.dialect.Column(col.Name) + t.traits.AsText
	}
	rows, err := pool.QueryContext(ctx, "SELECT "+strings.Join(selected, ", ")+" FROM "+t.dialect.Quote(tgt.Name)+
		" WHERE "+condition+" LIMIT 1")
	if err != nil {
		return err
	}
	defer rows.Close()
	if !rows.Next() {
		return rows.Err()
	}
	values := make([][]byte, len(selected))
	into := make([]any, len(selected))
	for i := range into {
		into[i] = &values[i]
	}
	if err := rows.Scan(into...); err != nil {
		return err
	}
	for i, col := range tgt.Columns {
		out.Columns = append(out.Columns, connectors.FoundColumn{
			Name: col.Name, Type: col.Text, Key: col.Key,
			Value: values[i],
		})
	}
	return rows.Err()
}
