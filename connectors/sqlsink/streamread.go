package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// streamReader turns the records of stream topics into pending changes.
type streamReader struct {
	*session
	schema   *schema
	changes  *changeSet
	names    *tableNamer
	replacer *replacer
	offsets  *offsetTable
	txn      *streamTx
	copies   *copyStore
	cascades *cascader
	output   *streamWriter
	editor   *tableEditor
	follower *follow.Follower
	routes   map[routeID]*route
	// stopsAtOrder is the argument of the running takeRange. counted is the position before which the
	// counters have the batch's records.
	stopsAtOrder bool
	counted      int
}

// orderError reports a record that needs the earlier ones in its transaction, as a cascade does.
type orderError struct{ position int }

func (orderError) Error() string { return "the record depends on the order of the batch" }

type routeID struct {
	table *record.Table
	topic string
}

// route caches the way of a source table's rows until the next event.
type route struct {
	name  string
	table *record.Table // the result of adaptTable
	// shard is the index of the shard column, or -1.
	shard int
	// losesKey is the result of installation.losesKey.
	losesKey bool
	// copy is that of the last row. It is nil for a table without events, which a function can make.
	copy *follow.State
	// side and sideFrom are the results of sideShape, if the copy has a side table.
	sideName string
	side     *record.Table
	sideFrom []int
}

// routesMax bounds the cached routes (I8).
const routesMax = 50_000

// takeBatch turns the batch into pending changes. It writes a change early only if a later
// record depends on it.
func (s *streamReader) takeBatch(ctx context.Context) error {
	s.counted = 0
	return s.takeRange(ctx, 0, len(s.changes.batch), false)
}

// takeRange is takeBatch for the records from a position until before another one. With stopsAtOrder
// it writes nothing, and returns an orderError instead.
func (s *streamReader) takeRange(ctx context.Context, from, to int, stopsAtOrder bool) error {
	s.changes.forget()
	s.stopsAtOrder = stopsAtOrder
	batch, counts := s.changes.batch, s.txn.counts
	committed := func(r *record.Record) bool { return r.Offset < s.offsets.behind[partitionOf(r)] }
	for i := from; i < to; i++ {
		r := &batch[i]
		if last := i == to-1; (last || partitionOf(&batch[i+1]) != partitionOf(r)) && !committed(r) {
			s.offsets.next[partitionOf(r)] = max(s.offsets.next[partitionOf(r)], r.Offset+1)
		}
	}
	for i := from; i < to; i++ {
		if len(s.offsets.behind) > 0 && committed(&batch[i]) {
			continue
		}
		valuesLeft, uncommitted := counts.valuesLeft, counts.uncommitted
		err := s.takeRecord(ctx, &batch[i], i)
		if i < s.counted {
			counts.valuesLeft, counts.uncommitted = valuesLeft, uncommitted
		}
		s.counted = max(s.counted, i+1)
		if s.txn.interrupted && err == nil {
			err = errWriteAgain
		}
		s.txn.interrupted = false
		if stopsAtOrder && (errors.Is(err, orderError{}) || err == nil && len(s.cascades.queue) > 0) {
			return orderError{i}
		}
		if err != nil {
			return s.blameRecord(i, err)
		}
	}
	return nil
}

// drain writes the pending changes before a record that depends on them.
func (s *streamReader) drain(ctx context.Context) error {
	if s.stopsAtOrder {
		return orderError{}
	}
	return s.output.drain(ctx)
}

// blameRecord attributes an error of takeRecord, unless it belongs to an earlier record.
func (s *streamReader) blameRecord(index int, err error) error {
	if _, ok := errors.AsType[*connectors.BlockedError](err); ok || connectors.Blamed(err) != nil {
		return err
	}
	if te, ok := errors.AsType[*tables.TableError](err); ok && !connectors.IsRetriable(err) {
		delete(s.schema.tables, te.Table)
	}
	return tables.BlameRecord(index, &s.changes.batch[index], err)
}

func (s *streamReader) takeRecord(ctx context.Context, r *record.Record, index int) error {
	read, err := s.changes.readChange(r)
	switch {
	case read == nil || err != nil || read.Op == record.OpDelete && !s.changes.keyer.deletes:
		return err
	case read.Op == record.OpTruncate:
		return s.truncateCopy(ctx, r, read)
	}
	way, err := s.routeOf(r, read)
	if err != nil {
		return err
	}
	if s.cascades.affected[way.copy] {
		if err := s.drain(ctx); err != nil {
			return err
		}
	}
	c, name, at := *read, way.name, int64(0)
	if shape := s.following.Shape; shape != tables.Mirror {
		at = tables.ChangeTime(r, read)
		c.Before, c.After = shape.Row(c.Before, at), shape.Row(c.After, at)
	}
	replaces := way.side != nil && way.copy.Side() == follow.SideRows
	if c.Table = way.table; replaces {
		c.Table, name = way.side, way.sideName
	}
	p, err := s.pendingFor(ctx, name, c.Table, way.copy)
	if err != nil {
		return err
	}
	if way.losesKey && (c.Op == record.OpRead || way.copy != nil && way.copy.Loading()) {
		p.repeats = true
	}
	fitted, err := s.schema.fit(ctx, p.t, c.Table)
	if err == nil {
		err = s.replacer.replaceValues(ctx, p.t, fitted, &c)
	}
	if err == nil && replaces {
		err = s.fitReplaced(ctx, way, &c)
	}
	if err == nil {
		err = s.takeChange(ctx, p, &c, index, at)
	}
	if err == nil && way.side != nil && !replaces && c.After != nil {
		err = s.takeMark(ctx, way, &c, index)
	}
	if err != nil || c.Before == nil || way.copy == nil {
		return err
	}
	return s.cascades.queueCascades(way, fitted, r, &c, index)
}

// fitReplaced widens the target for a row that goes to the side table first.
func (s *streamReader) fitReplaced(ctx context.Context, way *route, c *record.ChangeEvent) error {
	if c.After == nil || way.copy.Todo.AddKey {
		return nil
	}
	tgt, err := s.schema.presentTarget(ctx, way.name)
	if err != nil {
		return tables.OfTable(way.name, err)
	}
	fitted, err := s.schema.fitRow(ctx, tgt, way.table, c.After)
	if err != nil {
		return err
	}
	return s.replacer.replaceValues(ctx, tgt, fitted, c)
}

func (s *streamReader) routeOf(r *record.Record, c *record.ChangeEvent) (*route, error) {
	row := c.After
	if c.Op == record.OpDelete {
		row = c.Before
	}
	if n := len(c.Table.Columns); len(row) != n || c.Before != nil && len(c.Before) != n {
		return nil, fmt.Errorf("a row of table %s does not have a value for each of its %d columns", c.Table.Name, n)
	}
	id := routeID{c.Table, r.Topic}
	way := s.routes[id]
	owns := func(o *follow.State) bool {
		return !o.Dropped && (way.shard < 0 || o.Origin == string(row[way.shard].B))
	}
	if way != nil && (way.copy == nil && way.shard < 0 || way.copy != nil && owns(way.copy)) {
		return way, nil
	}
	way = &route{name: s.names.streamName(c.Table, r.Topic), shard: columnAt(c.Table, s.following.Shard)}
	way.losesKey = s.choices.installed.losesKey(c.Table)
	dialect := ""
	if copies := s.follower.StatesOf(way.name); slices.ContainsFunc(copies, owns) {
		way.copy = copies[slices.IndexFunc(copies, owns)]
		dialect = detailsOf(way.copy).Dialect
	}
	var err error
	if way.table, err = s.names.adaptTable(way.name, c.Table, dialect); err != nil {
		return nil, err
	}
	if o := way.copy; o != nil {
		if way.table = o.Aliased(way.table); o.Side() != "" {
			way.sideName = s.sideTableOf(detailsOf(o))
			way.side, way.sideFrom = sideShape(o, way.table, o.Side())
		}
	}
	if len(s.routes) >= routesMax {
		clear(s.routes)
	}
	s.routes[id] = way
	return way, nil
}

// pendingFor returns the pending changes of a target or side table. Only an event creates the tables of a copy: a
// table that somebody has dropped needs a reload.
func (s *streamReader) pendingFor(
	ctx context.Context, name string, src *record.Table, c *follow.State,
) (*pending, error) {
	p := s.changes.pending[name]
	if p == nil {
		target := name
		if c != nil { // name may be its side table
			target = c.Target
		}
		if err := s.follower.CheckOwner(ctx, target); err != nil {
			return nil, err
		}
		err := s.copies.checkOwner(ctx, name)
		if err == nil && c != nil {
			_, err = s.schema.presentTarget(ctx, name)
		}
		if err != nil {
			return nil, tables.OfTable(name, err)
		}
		if p, err = s.changes.pendingOf(ctx, name, src); err != nil {
			return nil, err
		}
	}
	if c != nil && !slices.Contains(p.copies, c) {
		p.copies = append(p.copies, c)
	}
	return p, nil
}

func (s *streamReader) takeChange(ctx context.Context, p *pending, c *record.ChangeEvent, index int, at int64) error {
	moved := c.Op == record.OpUpdate && changesKey(c)
	if c.Op == record.OpUpdate && c.Before != nil {
		c.After = completed(c.After, c.Before)
	}
	switch shape := s.following.Shape; {
	case !c.Table.HasKey():
		return s.takeKeyless(ctx, p, c, index)
	case shape == tables.History:
		return s.takeVersion(ctx, p, c, index, moved)
	case moved && slices.ContainsFunc(c.After, isAbsent):
		return s.moveRow(ctx, p, c, index, at)
	case shape == tables.SoftDelete && (moved || c.Op == record.OpDelete):
		if err := s.takeSoftDelete(ctx, p, c, index, at); err != nil || !moved {
			return err
		}
		return s.changes.takeRow(ctx, p, &record.ChangeEvent{Table: c.Table, Op: c.Op, After: c.After}, index)
	case c.Op == record.OpDelete:
		return s.changes.takeDelete(p, c, index)
	}
	return s.changes.takeRow(ctx, p, c, index)
}

func isAbsent(d record.Datum) bool { return d.Kind == record.KindAbsent }

func changesKey(c *record.ChangeEvent) bool {
	return c.Before != nil && slices.ContainsFunc(c.Table.Key, func(at int) bool {
		return !isAbsent(c.Before[at]) && !isAbsent(c.After[at]) && !c.Before[at].Equal(c.After[at])
	})
}

// completed fills the unchanged values that an update lacks from its before image. A null there may also stand for an
// unknown value.
func completed(after, before record.Row) record.Row {
	if !slices.ContainsFunc(after, isAbsent) {
		return after
	}
	after = slices.Clone(after)
	for i := range after {
		if isAbsent(after[i]) && !before[i].IsNull() {
			after[i] = before[i]
		}
	}
	return after
}

// takeSoftDelete sets the time of the delete, and keeps the row's other values.
func (s *streamReader) takeSoftDelete(
	ctx context.Context, p *pending, c *record.ChangeEvent, index int, at int64,
) error {
	row := make(record.Row, len(c.Before))
	for _, i := range c.Table.Key {
		row[i] = c.Before[i]
	}
	row[len(row)-1] = record.Int(at)
	return s.changes.takeRow(ctx, p, &record.ChangeEvent{Table: c.Table, Op: record.OpUpdate, After: row}, index)
}

func (s *streamReader) takeMark(ctx context.Context, way *route, c *record.ChangeEvent, index int) error {
	p, err := s.pendingFor(ctx, way.sideName, way.side, way.copy)
	if err != nil {
		return err
	}
	key := make(record.Row, len(way.sideFrom))
	for i, at := range way.sideFrom {
		key[i] = c.After[at]
	}
	return s.changes.takeRow(ctx, p, &record.ChangeEvent{Table: way.side, Op: c.Op, After: key}, index)
}

// moveRow changes a row's key in place, because the update lacks the values that an insert would need.
func (s *streamReader) moveRow(ctx context.Context, p *pending, c *record.ChangeEvent, index int, at int64) error {
	fitted, err := s.schema.fitRow(ctx, p.t, c.Table, c.After)
	if err != nil {
		return err
	}
	old, errOld := s.sql.hasKey(fitted.Keys, c.Before)
	now, errNow := s.sql.hasKey(fitted.Keys, c.After)
	values, err := s.sql.valuesOrColumns(fitted.Fields, c.After)
	if err := errors.Join(errOld, errNow, err); err != nil {
		return err
	}
	if err := s.drain(ctx); err != nil {
		return err
	}
	table, columns := s.dialect.Quote(p.t.Name), sqldb.ColumnsOf(fitted.Fields)
	var sets []string
	for i, name := range columns {
		sets = append(sets, s.dialect.Column(name)+"="+values[i])
	}
	// A load or a soft delete may have left a row with the new key.
	rows, err := s.txn.query(ctx, p.t.Name, "SELECT '' FROM "+table+" WHERE "+old)
	statements := []string{"DELETE FROM " + table + " WHERE " + now + " AND NOT (" + old + ")"}
	if s.following.Shape == tables.SoftDelete {
		sets = []string{tables.DeletedAt + "=" + s.sql.timeLiteral(at)}
		statements = append(statements, s.sql.insertInto(p.t.Name, columns)+" SELECT "+strings.Join(values, ",")+
			" FROM "+table+" WHERE "+old)
	}
	if err == nil && len(rows) > 0 {
		err = s.txn.execAll(ctx, p.t.Name, append(statements, "UPDATE "+table+" SET "+strings.Join(sets, ",")+" WHERE "+old))
	} else if err == nil {
		s.output.missRows(p)
	}
	if err != nil {
		return s.txn.blocked(p.t.Name, &s.changes.batch[index], err)
	}
	return nil
}

// truncateCopy applies a truncation record. Sources send one only if skipped.operations lacks t.
func (s *streamReader) truncateCopy(ctx context.Context, r *record.Record, c *record.ChangeEvent) error {
	name := s.names.streamName(c.Table, r.Topic)
	copies := s.follower.StatesOf(name)
	if !s.following.Truncate || len(copies) != 1 {
		return configdef.Errorf("table %s.%s was truncated at the source: set %s=true in the sink, and %s=t in the "+
			"source", c.Table.Database, c.Table.Name, configdef.Ref(TruncateEnabled), configdef.Ref("skipped.operations"))
	}
	if err := s.drain(ctx); err != nil {
		return err
	}
	if err := s.follower.CheckOwner(ctx, name); err != nil {
		return err
	}
	err := s.editor.retire(ctx, name, s.sql.inShard(shardOf(s.session, copies[0])), tables.ChangeTime(r, c))
	if err == nil && copies[0].Side() == follow.SideRows {
		_, err = s.txn.exec(ctx, name, "DELETE FROM "+s.dialect.Quote(s.sideTableOf(detailsOf(copies[0]))))
	}
	return tables.OfTable(name, err)
}
