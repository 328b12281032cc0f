package sqlsink

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// MariaDB and older MySQL do not log the changes that foreign keys make. The sink repeats them in the transaction of
// the parent's change. They run after all earlier changes, and before the next change of a table that they can reach.

// cascadeRows bounds the rows of one statement.
const cascadeRows = 1000

// cascades are the unlogged foreign keys, and the changes that wait to be passed on.
type cascades struct {
	// children has the foreign keys by their parent. It is nil after an event.
	children map[parentID][]reference
	queue    []cascade
	// affected are the descendants of the queue's tables.
	affected map[*tableCopy]bool
}

type parentID struct{ connector, table string }

type reference struct {
	connectors.ForeignKey
	child *tableCopy
}

// literals are values of a row as SQL, by the lower-case names of their columns.
type literals map[string]string

func (l literals) of(columns []string) (tuple []string) {
	for _, name := range columns {
		tuple = append(tuple, l[strings.ToLower(name)])
	}
	return tuple
}

// cascade is a change of rows of a parent. set has the new values of an update, and is nil for deletes.
type cascade struct {
	parent *tableCopy
	rows   []literals
	set    literals
	index  int // of a record in the batch
}

func passesOn(rule string) bool { return rule == "CASCADE" || rule == "SET NULL" }

// defineCascades stores a table's unlogged foreign keys, and indexes their columns.
func (s *stream) defineCascades(ctx context.Context, d *description) error {
	c := d.copy
	c.Cascades = nil
	for _, fk := range d.Definition.ForeignKeys {
		if !fk.Unlogged || !passesOn(fk.OnDelete) && !passesOn(fk.OnUpdate) {
			continue
		}
		fk.Columns, fk.ParentColumns = s.columnNames(fk.Columns), s.columnNames(fk.ParentColumns)
		lacks := slices.ContainsFunc(fk.Columns, func(name string) bool { return columnAt(d.table, name) < 0 })
		if lacks || s.following.Shape != tables.Mirror || s.following.Merge {
			c.Hazards = append(c.Hazards, connectors.Finding{
				Table: c.Source, Fix: "set cascade.mode=reload in the source",
				Message: fmt.Sprintf("Table %s misses the changes that its foreign key %s makes, because it is not a "+
					"plain mirror of its source", c.Target, fk.Name),
			})
			continue
		}
		if c.Cascades = append(c.Cascades, fk); s.policy.Evolve {
			if err := s.indexColumn(ctx, c.Target, fk.Columns); err != nil {
				return err
			}
		}
	}
	return nil
}

// indexColumn creates an index on columns, unless one begins with the first of them. Cascades work without it, slowly.
func (s *stream) indexColumn(ctx context.Context, table string, columns []string) error {
	name, query := table, "SELECT '' FROM information_schema.statistics WHERE table_schema=DATABASE() AND "+
		"seq_in_index=1 AND table_name=? AND column_name=?"
	if s.postgres() {
		name, query = s.dialect.quote(table), "SELECT '' FROM pg_index JOIN pg_attribute ON attrelid=indrelid AND "+
			"attnum=indkey[0] WHERE indrelid=to_regclass(?) AND attname=?"
	}
	if rows, err := s.db.texts(ctx, query, name, columns[0]); err != nil || len(rows) > 0 {
		return s.failed("read indexes of "+table, err)
	}
	err := s.define(ctx, "CREATE INDEX millrace_fk_"+shortHash(s.eventID, columns[0])+" ON "+s.dialect.quote(table)+
		" ("+s.columnList(columns)+")")
	if err = s.failed("index "+table, err); err != nil && lasts(err) {
		s.tc.Logger.Warn("cascades will read the whole table", "table", table, "err", err)
		return nil
	}
	return err
}

func (s *stream) references(parent *tableCopy) []reference {
	if s.children == nil {
		s.children = map[parentID][]reference{}
		for _, c := range s.copies {
			for _, fk := range c.Cascades {
				if id := (parentID{c.Connector, fk.Parent}); !c.Dropped {
					s.children[id] = append(s.children[id], reference{fk, c})
				}
			}
		}
	}
	return s.children[parentID{parent.Connector, parent.Source}]
}

// referenced returns the columns of a table that unlogged foreign keys refer to.
func (s *stream) referenced(parent *tableCopy) (columns []string) {
	for _, ref := range s.references(parent) {
		columns = append(columns, ref.ParentColumns...)
	}
	slices.Sort(columns)
	return slices.Compact(columns)
}

// queueCascades queues a delete, or an update of referenced columns.
func (s *stream) queueCascades(way *route, fitted *shape, c *record.ChangeEvent, index int) error {
	columns := s.referenced(way.copy)
	if len(columns) == 0 {
		return nil
	}
	row, set := literals{}, literals{}
	for _, f := range slices.Concat(fitted.fields, fitted.keys) {
		name := strings.ToLower(way.table.Columns[f.at].Name)
		if !lists(columns, name) {
			continue
		}
		var err error
		if !isAbsent(c.Before[f.at]) {
			row[name], err = s.comparable(f, c.Before[f.at])
		}
		if err == nil && c.After != nil && !isAbsent(c.After[f.at]) && !c.After[f.at].Equal(c.Before[f.at]) {
			set[name], err = s.literal(f, c.After[f.at])
		}
		if err != nil {
			return err
		}
	}
	switch last := len(s.queue) - 1; {
	case len(set) > 0:
		s.queue = append(s.queue, cascade{way.copy, []literals{row}, set, index})
	case c.After != nil:
		return nil
	case last >= 0 && s.queue[last].parent == way.copy && s.queue[last].set == nil:
		s.queue[last].rows = append(s.queue[last].rows, row)
	default:
		s.queue = append(s.queue, cascade{way.copy, []literals{row}, nil, index})
	}
	s.affect(way.copy)
	return nil
}

func (s *stream) affect(parent *tableCopy) {
	if s.affected == nil {
		s.affected = map[*tableCopy]bool{}
	}
	for _, ref := range s.references(parent) {
		if !s.affected[ref.child] {
			s.affected[ref.child] = true
			s.affect(ref.child)
		}
	}
}

func (s *stream) runCascades(ctx context.Context) error {
	for _, c := range s.queue {
		if err := s.passOn(ctx, c); err != nil {
			return s.blocked(c.parent.Target, &s.batch[c.index], err)
		}
	}
	s.queue, s.affected = nil, nil
	return nil
}

// passOn applies a parent's change to its children.
func (s *stream) passOn(ctx context.Context, c cascade) error {
	for _, ref := range s.references(c.parent) {
		set, applies := ref.effect(c.set)
		if !applies {
			continue
		}
		var tuples [][]string
		for _, row := range c.rows {
			if tuple := row.of(ref.ParentColumns); slices.Contains(tuple, "") {
				s.differ(ref.child, "a change of its parent lacks the columns of foreign key "+ref.Name)
			} else {
				tuples = append(tuples, tuple)
			}
		}
		for part := range slices.Chunk(tuples, cascadeRows) {
			if err := s.changeChildren(ctx, ref, part, set); err != nil {
				return err
			}
		}
	}
	return nil
}

// effect returns the children's new values after a change of their parent. Nil stands for a delete in both.
func (ref *reference) effect(parent literals) (set literals, applies bool) {
	rule, values := ref.OnUpdate, parent.of(ref.ParentColumns)
	switch {
	case parent == nil && ref.OnDelete == "CASCADE":
		return nil, true
	case parent == nil:
		rule = ref.OnDelete
	case strings.Join(values, "") == "":
		return nil, false
	}
	set = literals{}
	for i, name := range ref.Columns {
		if rule == "SET NULL" {
			set[strings.ToLower(name)] = "NULL"
		} else if values[i] != "" {
			set[strings.ToLower(name)] = values[i]
		}
	}
	return set, passesOn(rule)
}

// changeChildren deletes or updates the rows that refer to the parents, and then their own children.
func (s *stream) changeChildren(ctx context.Context, ref reference, parents [][]string, set literals) error {
	tgt, err := s.presentTarget(ctx, ref.child.Target)
	if err != nil {
		return err
	}
	table, where := s.dialect.quote(tgt.name), " WHERE "+s.among(ref.Columns, parents)
	statement, needed := "DELETE FROM "+table, s.referenced(ref.child)
	if set != nil {
		var clauses []string
		for _, name := range slices.Sorted(maps.Keys(set)) {
			clauses = append(clauses, s.dialect.column(tgt.spelling(name))+"="+set[name])
		}
		statement = "UPDATE " + table + " SET " + strings.Join(clauses, ",")
	}
	if len(needed) == 0 || set != nil && strings.Join(set.of(needed), "") == "" {
		_, err := s.exec(ctx, tgt.name, statement+where)
		return err
	}
	key, limit := ref.child.Layout.Key, ""
	if len(key) > 0 && set == nil {
		limit = " LIMIT " + strconv.Itoa(cascadeRows)
	}
	for {
		rows, err := s.readLiterals(ctx, tgt, slices.Concat(needed, key), where+limit)
		if err != nil || len(rows) == 0 {
			return err
		}
		page, more := where, limit != "" && len(rows) == cascadeRows
		if more {
			var keys [][]string
			for _, row := range rows {
				keys = append(keys, row.of(key))
			}
			page = " WHERE " + s.among(key, keys)
		}
		if n, err := s.exec(ctx, tgt.name, statement+page); err != nil {
			return err
		} else if n == 0 {
			return fmt.Errorf("a cascade cannot find the rows of %s by their key: set cascade.mode=reload", tgt.name)
		}
		if err := s.passOn(ctx, cascade{parent: ref.child, rows: rows, set: set}); err != nil || !more {
			return err
		}
	}
}

// readLiterals lets the server write columns of some rows as SQL.
func (s *stream) readLiterals(ctx context.Context, tgt *target, columns []string, where string) ([]literals, error) {
	var selected []string
	for _, name := range columns {
		form := "QUOTE(CONVERT(%s USING utf8mb4))"
		switch c := tgt.column(name); {
		case s.postgres():
			form = "quote_nullable(%s)"
		case c == nil: // the server names the missing column
		case c.kind == "whole" || c.kind == "bit" || c.kind == "float":
			form = "COALESCE(CONCAT(%s+0),'NULL')"
		case c.kind == "bytes":
			form = "COALESCE(CONCAT('X''',HEX(%s),''''),'NULL')"
		}
		selected = append(selected, fmt.Sprintf(form, s.dialect.column(tgt.spelling(name))))
	}
	rows, err := s.query(ctx, tgt.name, "SELECT "+strings.Join(selected, ",")+" FROM "+s.dialect.quote(tgt.name)+where)
	out := make([]literals, len(rows))
	for i, row := range rows {
		out[i] = literals{}
		for j, name := range columns {
			out[i][strings.ToLower(name)] = row[j]
		}
	}
	return out, err
}
