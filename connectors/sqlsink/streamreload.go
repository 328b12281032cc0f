package sqlsink

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// reloadMethod says how a reload removes the rows that it does not find. Its values are stored.
type reloadMethod string

const (
	// direct removes nothing. The target was empty, or the sink may not remove rows.
	direct reloadMethod = "direct"
	// sweeping also writes the key of each row to a side table, and removes the other rows at the end.
	sweeping reloadMethod = "sweep"
	// replacing writes only to a side table, whose rows replace those of the target at the end.
	replacing reloadMethod = "replace"
)

// reload is a reload in progress.
type reload struct {
	ID     string       `json:"id"`
	Method reloadMethod `json:"method"`
	// Heals means that the copy will be right at the end.
	Heals bool `json:"heals,omitempty"`
}

func (t *task) sideTable(c *tableCopy) string {
	return t.besideOffsets("millrace_reload_" + shortHash(t.tc.Connector, c.Connector, c.ID))
}

// sideColumn returns a column's name in the side table, which stays the same when the source renames the column.
func (c *tableCopy) sideColumn(name string) string {
	for _, known := range c.Layout.Columns {
		if known.Name == name && known.ID != 0 {
			return "millrace_" + strconv.Itoa(known.ID)
		}
	}
	return name
}

// sideShape returns the columns of the side table for rows of src, and their indexes in src.
func (c *tableCopy) sideShape(src *record.Table, method reloadMethod) (side *record.Table, from []int) {
	side = &record.Table{Database: src.Database, Name: src.Name}
	for i, column := range src.Columns {
		if method == replacing || slices.Contains(src.Key, i) {
			column.Name = c.sideColumn(column.Name)
			side.Columns, from = append(side.Columns, column), append(from, i)
		}
	}
	for _, at := range src.Key {
		side.Key = append(side.Key, slices.Index(from, at))
	}
	return side, from
}

// keepsRows returns why a reload may not remove rows from a target, or "".
func (s *stream) keepsRows(c *tableCopy) string {
	switch setting := s.cannotReload(); {
	case s.following.Merge && c.Shard == "":
		return tables.Merge + "=true needs " + tables.ShardColumn + " to remove rows"
	case setting == "" || c.Todo.AddKey || len(c.Layout.Key) == 0 && s.following.Keyless:
		return ""
	default:
		return "the sink lacks " + setting
	}
}

func (s *stream) beginLoad(ctx context.Context, d *description) error {
	c := d.copy
	if c.Reload != nil && c.Reload.ID == d.Reload && d.table.HasKey() {
		return nil // a source without exactly-once delivery has repeated the event
	}
	if err := s.forgetLoad(ctx, c); err != nil {
		return err
	}
	if d.Cause != "" && s.keepsRows(c) == "" && !c.Todo.AddKey {
		// A truncation needs no side table, whose DDL would commit the transaction on MySQL.
		c.Reload = &reload{ID: d.Reload, Method: direct, Heals: true}
		return s.removeRows(ctx, c, "", d.time)
	}
	rows, err := s.query(ctx, c.Target, "SELECT '' FROM "+s.dialect.quote(c.Target)+" WHERE "+s.ofShard(c)+" LIMIT 1")
	switch {
	case err != nil:
		return err
	case len(rows) == 0 && !c.Todo.AddKey || s.keepsRows(c) != "":
		if c.Reload = (&reload{ID: d.Reload, Method: direct, Heals: true}); len(rows) > 0 && !d.table.HasKey() {
			s.differ(c, "a reload has repeated its rows, and "+s.keepsRows(c))
		}
		return nil
	case c.Todo.AddKey || !d.table.HasKey():
		return s.createSide(ctx, d, &reload{ID: d.Reload, Method: replacing, Heals: true})
	}
	return s.createSide(ctx, d, &reload{ID: d.Reload, Method: sweeping, Heals: true})
}

// createSide starts a reload with an empty side table, whose columns have the target's types and collations.
func (s *stream) createSide(ctx context.Context, d *description, r *reload) error {
	c, name := d.copy, s.sideTable(d.copy)
	tgt, err := s.presentTarget(ctx, c.Target)
	if err != nil {
		return err
	}
	side, from := c.sideShape(d.table, r.Method)
	var selected, key []string
	for i, at := range from {
		if to := tgt.column(d.table.Columns[at].Name); to != nil {
			selected = append(selected, "t."+s.dialect.column(to.name)+" AS "+s.dialect.column(side.Columns[i].Name))
		}
	}
	for _, at := range side.Key {
		key = append(key, side.Columns[at].Name)
	}
	create := "CREATE TABLE " + s.dialect.quote(name)
	if m, ok := s.db.(*mysqlDatabase); ok {
		collation, err := m.binaryCollation(ctx)
		if err != nil {
			return s.failure("read collations", err)
		}
		create += " ENGINE=InnoDB COLLATE=" + collation
	}
	if err := s.drop(ctx, name); err != nil {
		return err
	}
	// The outer join keeps MySQL from copying NOT NULL.
	err = s.alter(ctx, name, create+" AS SELECT "+strings.Join(selected, ",")+" FROM (SELECT 1) one LEFT JOIN "+
		s.dialect.quote(c.Target)+" t ON false LIMIT 0")
	if err == nil && len(key) > 0 {
		err = s.alterTable(ctx, name, s.addKeyClauses(tgt, d.table, key))
	}
	c.Reload = r
	return err
}

// forgetLoad ends a reload, and drops its side table.
func (s *stream) forgetLoad(ctx context.Context, c *tableCopy) error {
	r := c.Reload
	if c.Reload = nil; r == nil || r.Method == direct {
		return nil
	}
	return s.drop(ctx, s.sideTable(c))
}

func (s *stream) endLoad(ctx context.Context, d *description) error {
	c, r := d.copy, d.copy.Reload
	switch {
	case r == nil && c.Reloaded == d.Reload: // an earlier task has committed the result
		return s.drop(ctx, s.sideTable(c))
	case r == nil || r.ID != d.Reload:
		s.differ(c, "the sink has not followed the whole of its last reload")
		return nil
	case r.Method != direct:
		if err := s.applySide(ctx, d); err != nil {
			return err
		}
	}
	if c.Reloaded = r.ID; r.Heals {
		c.Differs = ""
	}
	if why := s.keepsRows(c); why != "" && d.Cause != "" {
		s.differ(c, "the source's table "+d.Cause+", and "+why)
	}
	return s.forgetLoad(ctx, c)
}

// applySide sweeps or replaces the target's rows. It can be repeated.
func (s *stream) applySide(ctx context.Context, d *description) error {
	c, q := d.copy, s.dialect.quote
	tgt, err := s.presentTarget(ctx, c.Target)
	if err != nil {
		return err
	}
	side, err := s.readTarget(ctx, s.sideTable(c))
	if side == nil {
		s.differ(c, "the side table of its reload was missing")
		return err
	}
	shape, _ := c.sideShape(d.table, c.Reload.Method)
	if _, err := s.fit(ctx, side, shape); err != nil { // a column may have been added after the last row
		return err
	}
	var columns, values, equal []string
	for _, from := range side.names {
		name := from
		for _, known := range c.Layout.Columns {
			if c.sideColumn(known.Name) == from {
				name = known.Name
			}
		}
		to, own := tgt.column(name), q(c.Target)+"."+s.dialect.column(tgt.spelling(name))
		equal = append(equal, "millrace_mark."+s.dialect.column(from)+"="+own)
		if to != nil && !to.generated {
			columns, values = append(columns, to.name), append(values, from)
		}
	}
	if c.Reload.Method == sweeping {
		return s.removeRows(ctx, c, " AND NOT EXISTS (SELECT 1 FROM "+q(side.name)+" millrace_mark WHERE "+
			strings.Join(equal, " AND ")+")", d.time)
	}
	if err := s.removeRows(ctx, c, "", d.time); err != nil {
		return err
	}
	_, err = s.exec(ctx, c.Target, s.insertInto(c.Target, columns)+" SELECT "+s.columnList(values)+" FROM "+q(side.name))
	if err == nil && c.Todo.AddKey {
		return s.addKey(ctx, d)
	}
	return err
}

// removeRows deletes rows of a copy as its shape demands. and is empty, or a condition that begins with AND.
func (s *stream) removeRows(ctx context.Context, c *tableCopy, and string, at int64) error {
	table, where := s.dialect.quote(c.Target), s.ofShard(c)+and
	statement := "DELETE FROM " + table + " WHERE " + where
	switch s.following.Shape {
	case tables.SoftDelete:
		statement = "UPDATE " + table + " SET " + tables.DeletedAt + "=" + s.timeLiteral(at) + " WHERE " +
			tables.DeletedAt + " IS NULL AND " + where
	case tables.History:
		statement = s.closeVersions(c.Target, where, at)
	case tables.Mirror:
		if err := s.checkDeletes(ctx, c.Target); err != nil {
			return err
		}
	}
	_, err := s.exec(ctx, c.Target, statement)
	return err
}
