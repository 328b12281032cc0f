package sqlsink

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// MariaDB and older MySQL do not log the changes that foreign keys make. The sink repeats them in the transaction of
// the parent's change. They run after all earlier changes, and before the next change of a table that they can reach.

// cascadeRows bounds the rows of one statement.
const cascadeRows = 1000

// cascader knows the unlogged foreign keys, and the changes that wait to be passed on.
type cascader struct {
	*session
	schema   *schema
	txn      *streamTx
	copies   *copyStore
	follower *follow.Follower
	// saveWhere is that of the streamTarget.
	saveWhere func(ctx context.Context, from, condition string, to follow.Destination) error
	// children has the foreign keys by their parent. It is nil after an event.
	children map[parentID][]reference
	queue    []cascade
	// affected are the descendants of the queue's tables.
	affected map[*follow.State]bool
}

type parentID struct{ connector, table string }

type reference struct {
	connectors.ForeignKey
	child *follow.State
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
	parent *follow.State
	rows   []literals
	set    literals
	index  int // of a record in the batch
	// cause is the first record of the change. Its mark applies to the children too.
	cause *record.Record
}

func passesOn(rule string) bool { return rule == "CASCADE" || rule == "SET NULL" }

func (s *cascader) references(parent *follow.State) []reference {
	if s.children == nil {
		s.children = map[parentID][]reference{}
		for _, c := range s.follower.States() {
			for _, fk := range detailsOf(c).Cascades {
				if id := (parentID{detailsOf(c).Connector, fk.Parent}); !c.Dropped && c.Target != "" {
					s.children[id] = append(s.children[id], reference{fk, c})
				}
			}
		}
	}
	return s.children[parentID{detailsOf(parent).Connector, parent.Name}]
}

// referenced returns the columns of a table that unlogged foreign keys refer to.
func (s *cascader) referenced(parent *follow.State) (columns []string) {
	for _, ref := range s.references(parent) {
		columns = append(columns, ref.ParentColumns...)
	}
	slices.Sort(columns)
	return slices.Compact(columns)
}

// queueCascades queues a delete, or an update of referenced columns.
func (s *cascader) queueCascades(
	way *route, fitted *sqldb.Shape, r *record.Record, c *record.ChangeEvent, index int,
) error {
	columns := s.referenced(way.copy)
	if len(columns) == 0 {
		return nil
	}
	row, set := literals{}, literals{}
	for _, f := range slices.Concat(fitted.Fields, fitted.Keys) {
		name := strings.ToLower(way.table.Columns[f.At].Name)
		if !lists(columns, name) {
			continue
		}
		var err error
		if !isAbsent(c.Before[f.At]) {
			row[name], err = s.sql.comparable(f, c.Before[f.At])
		}
		if err == nil && c.After != nil && !isAbsent(c.After[f.At]) && !c.After[f.At].Equal(c.Before[f.At]) {
			set[name], err = s.sql.literal(f, c.After[f.At])
		}
		if err != nil {
			return err
		}
	}
	switch last := len(s.queue) - 1; {
	case len(set) > 0:
		s.queue = append(s.queue, cascade{way.copy, []literals{row}, set, index, r})
	case c.After != nil:
		return nil
	case last >= 0 && s.queue[last].parent == way.copy && s.queue[last].set == nil &&
		follow.HaveSameMark(s.queue[last].cause, r):
		s.queue[last].rows = append(s.queue[last].rows, row)
	default:
		s.queue = append(s.queue, cascade{way.copy, []literals{row}, nil, index, r})
	}
	s.affect(way.copy)
	return nil
}

func (s *cascader) affect(parent *follow.State) {
	if s.affected == nil {
		s.affected = map[*follow.State]bool{}
	}
	for _, ref := range s.references(parent) {
		if !s.affected[ref.child] {
			s.affected[ref.child] = true
			s.affect(ref.child)
		}
	}
}

func (s *cascader) runCascades(ctx context.Context, batch []record.Record) error {
	for _, c := range s.queue {
		if err := s.passOn(ctx, c); err != nil {
			return s.txn.blocked(c.parent.Target, &batch[c.index], err)
		}
	}
	s.queue, s.affected = nil, nil
	return nil
}

// passOn applies a parent's change to its children.
func (s *cascader) passOn(ctx context.Context, c cascade) error {
	for _, ref := range s.references(c.parent) {
		set, applies := ref.effect(c.set)
		if !applies {
			continue
		}
		var tuples [][]string
		for _, row := range c.rows {
			if tuple := row.of(ref.ParentColumns); slices.Contains(tuple, "") {
				s.copies.differ(ref.child, "a change of its parent lacks the columns of foreign key "+ref.Name)
			} else {
				tuples = append(tuples, tuple)
			}
		}
		for part := range slices.Chunk(tuples, cascadeRows) {
			if err := s.changeChildren(ctx, c.cause, ref, part, set); err != nil {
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
func (s *cascader) changeChildren(
	ctx context.Context, cause *record.Record, ref reference, parents [][]string, set literals,
) error {
	if err := s.follower.CheckOwner(ctx, ref.child.Target); err != nil {
		return err
	}
	tgt, err := s.schema.presentTarget(ctx, ref.child.Target)
	if err != nil {
		return err
	}
	refers := s.sql.among(spellingsIn(tgt, ref.Columns), parents)
	save := func(to follow.Destination) error { return s.saveWhere(ctx, tgt.Name, refers, to) }
	if err := s.follower.SaveBeside(ctx, cause, ref.child, save); err != nil {
		return err
	}
	table, where := s.dialect.Quote(tgt.Name), " WHERE "+refers
	statement, needed := "DELETE FROM "+table, s.referenced(ref.child)
	if set != nil {
		var clauses []string
		for _, name := range slices.Sorted(maps.Keys(set)) {
			clauses = append(clauses, s.dialect.Column(tgt.Spelling(name))+"="+set[name])
		}
		statement = "UPDATE " + table + " SET " + strings.Join(clauses, ",")
	}
	if len(needed) == 0 || set != nil && strings.Join(set.of(needed), "") == "" {
		_, err := s.txn.exec(ctx, tgt.Name, statement+where)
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
			page = " WHERE " + s.sql.among(spellingsIn(tgt, key), keys)
		}
		if n, err := s.txn.exec(ctx, tgt.Name, statement+page); err != nil {
			return err
		} else if n == 0 {
			return fmt.Errorf("a cascade cannot find the rows of %s by their key: set cascade.mode=reload", tgt.Name)
		}
		if err := s.passOn(ctx, cascade{parent: ref.child, rows: rows, set: set, cause: cause}); err != nil || !more {
			return err
		}
	}
}

// spellingsIn returns the names of columns in a table's own letter case.
func spellingsIn(tgt *sqldb.Table, columns []string) (names []string) {
	for _, name := range columns {
		names = append(names, tgt.Spelling(name))
	}
	return names
}

// readLiterals lets the server write columns of some rows as SQL.
func (s *cascader) readLiterals(
	ctx context.Context, tgt *sqldb.Table, columns []string, where string,
) ([]literals, error) {
	var selected []string
	for _, name := range columns {
		selected = append(selected, s.dialect.AsLiteral(tgt.Spelling(name), tgt.Column(name)))
	}
	rows, err := s.txn.query(ctx, tgt.Name, "SELECT "+strings.Join(selected, ",")+" FROM "+s.dialect.Quote(tgt.Name)+where)
	out := make([]literals, len(rows))
	for i, row := range rows {
		out[i] = literals{}
		for j, name := range columns {
			out[i][strings.ToLower(name)] = row[j]
		}
	}
	return out, err
}
