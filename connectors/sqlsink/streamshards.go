package sqlsink

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// Shards share a target while DDL reaches them one by one. The target gets a column with the first shard, and loses it
// with the last. Each shard's event changes the values of only its own rows.

// ofShard returns the condition for the rows of a copy.
func (s *stream) ofShard(c *tableCopy) string {
	if c.Shard == "" {
		return "true"
	}
	return s.dialect.column(s.following.Shard) + "=" + s.textLiteral(c.Shard)
}

// placeShard gives a copy its value in the shard column. A new table inherits the rows of a dropped one with that
// value, and its reload corrects them. Sources announce a renamed shard as a new table.
func (s *stream) placeShard(d *description) {
	if s.following.Shard == "" {
		return
	}
	d.copy.Shard = d.Origin
	for _, former := range s.others(d.copy) {
		if former.Shard == d.Origin {
			s.removeCopy(former)
		}
	}
}

// retireShards takes the rows of dropped shards out of a target that other shards still use. Otherwise the rows of a
// renamed shard would be there twice. A mirror keeps them in a table of their own.
func (s *stream) retireShards(ctx context.Context, d *description) error {
	shards := slices.Clone(s.byTarget[d.copy.Target])
	if !slices.ContainsFunc(shards, func(c *tableCopy) bool { return !c.Dropped }) {
		return nil
	}
	for _, c := range shards {
		if !c.Dropped || c.Shard == "" {
			continue
		}
		if s.following.Shape == tables.Mirror {
			aside := s.asideName(c.Target, c.Shard)
			if err := s.drop(ctx, aside); err != nil { // from an earlier attempt of this event
				return err
			}
			err := s.alter(ctx, aside, "CREATE TABLE "+s.dialect.quote(aside)+" AS SELECT * FROM "+
				s.dialect.quote(c.Target)+" WHERE "+s.ofShard(c))
			if err != nil {
				return err
			}
		}
		if err := s.removeRows(ctx, c, "", d.time); err != nil {
			return err
		}
		s.removeCopy(c)
	}
	return nil
}

// dropShard removes the rows of a shard, and drops the target with its last shard.
func (s *stream) dropShard(ctx context.Context, d *description) error {
	c := d.copy
	if tgt, err := s.readTarget(ctx, c.Target); tgt == nil {
		return err
	}
	if err := s.removeRows(ctx, c, "", d.time); err != nil || len(s.others(c)) > 0 {
		return err
	}
	rows, err := s.query(ctx, c.Target, "SELECT '' FROM "+s.dialect.quote(c.Target)+" LIMIT 1")
	if err != nil || len(rows) > 0 {
		return err
	}
	return s.drop(ctx, c.Target)
}

// changeShardKey renames or replaces the key's columns. A shard waits until all shards have reached the same change.
func (s *stream) changeShardKey(ctx context.Context, d *description, tgt *target) error {
	c, key := d.copy, d.layout.Key
	if c.Shard == "" || len(c.Layout.Key) == 0 || len(key) == 0 || slices.Equal(c.Layout.Key, key) ||
		!s.following.Rename || !s.following.Retype {
		return nil
	}
	if s.nextKeys == nil {
		s.nextKeys = map[string][]string{}
	}
	s.nextKeys[copyID(c.Copy)], c.Todo.Relax = key, c.Layout.Key
	if tgt.hasKeyOf(d.table) {
		return nil
	}
	for _, o := range s.others(c) {
		if !o.Dropped && !slices.Equal(s.nextKeys[copyID(o.Copy)], key) {
			return tables.Errorf(c.Target, "the key of table %s has changed to (%s), but shard %s still has the old key: "+
				"the table continues when all shards have changed", d.Name, strings.Join(key, ", "), o.Shard)
		}
	}
	var moves []tables.Move
	for _, was := range c.Layout.Columns {
		now, _ := d.layout.Successor(c.Layout, was)
		if slices.Contains(key, now.Name) && tgt.column(now.Name) == nil {
			moves = append(moves, tables.Move{From: tgt.spelling(was.Name), To: now.Name})
		}
	}
	if len(moves) > 0 {
		if err := s.alterTable(ctx, c.Target, s.renameClauses(c.Target, moves)); err != nil {
			return err
		}
	}
	return s.replaceShardKey(ctx, d)
}

func (s *stream) replaceShardKey(ctx context.Context, d *description) error {
	tgt, err := s.presentTarget(ctx, d.copy.Target)
	if err != nil || tgt.hasKeyOf(d.table) {
		return err
	}
	drop, err := s.dropKeyClauses(ctx, tgt)
	if err == nil {
		err = s.alterTable(ctx, tgt.name, drop+", "+s.addKeyClauses(tgt, d.table, tgt.keySpelling(d.table)))
	}
	if err != nil {
		return fmt.Errorf("cannot give the merged rows their new key; if they do not fit it, rename or drop table %s, "+
			"and the shards' reloads fill a new one: %w", tgt.name, err)
	}
	return nil
}

// hasKeyOf reports whether the primary key consists of the key columns of src.
func (tgt *target) hasKeyOf(src *record.Table) bool {
	return len(tgt.key) == len(src.Key) && !slices.ContainsFunc(src.Key, func(at int) bool {
		c := tgt.column(src.Columns[at].Name)
		return c == nil || !c.key
	})
}

// addShardColumns adds columns without their defaults, which can differ between shards.
func (s *stream) addShardColumns(ctx context.Context, d *description, tgt *target) error {
	src := *d.table
	src.Columns = slices.Clone(src.Columns)
	for i := range src.Columns {
		src.Columns[i].Added = src.Columns[i].Added && d.copy.Shard == ""
	}
	_, err := s.fit(ctx, tgt, &src)
	return err
}

// fillShardColumns fills a shard's added and renamed columns. That commits together with the shard's layout.
func (s *stream) fillShardColumns(ctx context.Context, d *description, tgt *target) error {
	c, old := d.copy, d.copy.Layout
	var sets []assignment
	for _, now := range d.layout.Columns {
		was, known := old.Successor(d.layout, now)
		to, at := tgt.column(now.Name), columnAt(d.table, now.Name)
		switch {
		case to == nil || at < 0 || len(old.Columns) == 0 || known && was.Name == now.Name:
		case known && c.Shard == "":
			s.differ(c, "the rename of column "+was.Name+" in a merged table needs "+tables.ShardColumn)
		case known && tgt.column(was.Name) == nil: // changeShardKey has renamed it
		case known:
			sets = append(sets, assignment{to: to, from: tgt.spelling(was.Name)})
		default:
			value, err := s.filledLiteral(&d.table.Columns[at], to)
			if err != nil {
				return err
			}
			sets = append(sets, assignment{to: to, value: value})
		}
	}
	if c.Layout = d.layout; c.Shard == "" {
		return nil
	}
	for _, was := range old.Columns {
		_, moved := d.layout.Successor(old, was)
		to, goes := tgt.column(was.Name), moved && s.following.Rename || s.following.Drop && !d.Approximate
		switch {
		case to == nil || !goes || columnAt(d.table, was.Name) >= 0:
		case slices.ContainsFunc(s.others(c), func(o *tableCopy) bool { return o.Layout.Has(was.Name) }):
			sets = append(sets, assignment{to: to, value: "NULL"})
		default:
			c.Todo.Drop = append(c.Todo.Drop, to.name)
		}
	}
	return s.updateShard(ctx, c, tgt, sets)
}

// assignment gives a column a literal value, or that of the column from.
type assignment struct {
	to          *column
	from, value string
}

// updateShard applies simultaneous assignments to the rows of a shard.
func (s *stream) updateShard(ctx context.Context, c *tableCopy, tgt *target, sets []assignment) error {
	var clauses []string
	for len(sets) > 0 {
		// MySQL assigns from left to right, so a column must be read before it is written.
		next := slices.IndexFunc(sets, func(a assignment) bool {
			return s.postgres() || !slices.ContainsFunc(sets, func(o assignment) bool { return o.from == a.to.name })
		})
		if next < 0 {
			s.differ(c, "it has swapped the names of columns")
			break
		}
		a := sets[next]
		if a.from != "" {
			if a.value = s.dialect.column(a.from); s.postgres() {
				a.value += "::text::" + a.to.text
			}
		}
		clauses, sets = append(clauses, s.dialect.column(a.to.name)+"="+a.value), slices.Delete(sets, next, next+1)
	}
	if len(clauses) == 0 {
		return nil
	}
	_, err := s.exec(ctx, tgt.name, "UPDATE "+s.dialect.quote(tgt.name)+" SET "+strings.Join(clauses, ",")+
		" WHERE "+s.ofShard(c))
	return err
}

// filledLiteral returns the value that the source's rows have got for an added column.
func (s *stream) filledLiteral(from *record.Column, to *column) (string, error) {
	if !from.Added || !from.HasDefault {
		return "NULL", nil
	}
	text, err := s.storableDefault(from, to.text)
	if err != nil {
		return "", err
	}
	value := record.Text([]byte(text))
	if bits, err := strconv.ParseUint(from.Default, 10, 64); err == nil && to.kind == "bit" {
		value = record.Uint(bits)
	} else if to.kind == "bytes" {
		value = record.Bytes(value.B)
	}
	return s.literal(field{from: from, to: to}, value)
}
