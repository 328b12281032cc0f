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
)

// find reads the row that a record leads to. It implements connectors.Plugin.Find.
func find(ctx context.Context, config map[string]string, r *record.Record) (*connectors.Found, error) {
	v, problems := parseConfig(config)
	if len(problems) > 0 {
		return nil, configdef.AsError(problems)
	}
	d, c, err := address(v)
	if err != nil {
		return nil, err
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
	format, underscores := naming(config, v)
	topic := r.Topic
	if underscores {
		topic = strings.ReplaceAll(topic, ".", "_")
	}
	n := namer(format, v, d)
	name := n.Name(event.Table, topic)
	db, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer db.close()
	t := &task{dialect: d, db: db, shown: c.shown(), unquoted: unquoted(config, v, d)}
	if name, err = t.existing(ctx, name); err != nil {
		return nil, err
	}
	tgt, out := &target{name: name}, &connectors.Found{Table: c.shown() + " " + name}
	if err := t.columns(ctx, tgt); err != nil {
		return nil, err
	}
	if len(tgt.read) == 0 {
		return out, nil // the sink has made no table yet
	}
	fields, places := make([]field, len(key)), tables.Match(event.Table, tgt.names)
	for i, at := range key {
		if places[at] < 0 {
			return nil, fmt.Errorf("table %s has no column %s, which is part of the key", name, event.Table.Columns[at].Name)
		}
		fields[i] = field{at: at, from: &event.Table.Columns[at], to: &tgt.read[places[at]]}
	}
	place := func(c column) int { // people look for columns where the source has them
		i := slices.IndexFunc(event.Table.Columns, func(o record.Column) bool { return strings.EqualFold(o.Name, c.name) })
		if i < 0 {
			return len(event.Table.Columns)
		}
		return i
	}
	tgt.read = slices.Clone(tgt.read) // fields point into the old list
	slices.SortStableFunc(tgt.read, func(a, b column) int { return cmp.Compare(place(a), place(b)) })
	return out, readRow(ctx, v, d, tgt, fields, row, out)
}

// readRow reads all columns of the row with a key as text.
func readRow(ctx context.Context, v configdef.Values, d dialect, tgt *target, key []field, row record.Row,
	out *connectors.Found,
) error {
	pool, err := Open(ctx, databaseOf(v))
	if err != nil {
		return err
	}
	defer pool.Close()
	selected, conditions, args := make([]string, len(tgt.read)), make([]string, len(key)), make([]any, len(key))
	for i, col := range tgt.read {
		if selected[i] = d.column(col.name); pool.Postgres {
			selected[i] += "::text"
		}
	}
	for i, f := range key {
		conditions[i] = d.column(f.to.name) + "=" + mark(f)
		args[i], err = mysqlArgument(f, row[f.at])
		if pool.Postgres {
			conditions[i] = fmt.Sprintf("%s=$%d", d.column(f.to.name), i+1)
			args[i], err = pgArgument(f, row[f.at])
		}
		if err != nil {
			return err
		}
	}
	rows, err := pool.QueryContext(ctx, "SELECT "+strings.Join(selected, ", ")+" FROM "+d.quote(tgt.name)+
		" WHERE "+strings.Join(conditions, " AND ")+" LIMIT 1", args...)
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
	for i, col := range tgt.read {
		out.Columns = append(out.Columns, connectors.FoundColumn{
			Name: col.name, Type: col.text, Key: col.key,
			Value: values[i],
		})
	}
	return rows.Err()
}

// pgArgument writes a key's value as text that the server reads as the column's type.
func pgArgument(f field, d record.Datum) (any, error) {
	if d.Kind == record.KindText {
		return string(d.B), nil
	}
	b, err := appendField(nil, &f, &d, false)
	return strings.ReplaceAll(string(b), `\\`, `\`), err // COPY's text form has backslashes twice
}
