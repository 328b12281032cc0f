package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// Each partition of a topic has its own copy of a table event, and no partition waits for another. Steps that only
// add are applied by the first partition. Steps that remove are applied by the last one, which finds the others in
// the table of positions (positions.go).

var _ connectors.TableFollower = (*task)(nil)

// following is a table event that is being applied.
type following struct {
	connectors.TableEvent
	tp   connectors.TopicPartition
	next int64 // the partition's offset after the event
	// target and table are the sample's. table is nil if there is no sample, or if the target belongs to another topic.
	target string
	table  *record.Table
	// refused is the server's error with a step of an earlier attempt. The next attempt leaves the step out.
	refused error
	found   *connectors.Finding
}

// report sets the finding, unless there is one.
func (f *following) report(fix, format string, args ...any) {
	if f.found == nil {
		f.found = &connectors.Finding{Table: f.Name, Message: fmt.Sprintf(format, args...), Fix: fix}
	}
}

// FollowTable implements connectors.TableFollower.
func (t *task) FollowTable(
	ctx context.Context, e connectors.TableEvent, sample *record.Record,
) (*connectors.Finding, error) {
	if e.Stream {
		if err := t.enterStream(ctx); err != nil {
			return nil, err
		}
		return nil, t.stream.follow(ctx, &e, sample)
	}
	if t.stream != nil {
		return nil, fmt.Errorf("topic %s is no stream topic, but the connector has read one: use a connector for each kind",
			sample.From())
	}
	f := &following{TableEvent: e, tp: partitionOf(sample), next: sample.Offset + 1}
	if err := t.describe(ctx, f, sample); err != nil {
		if !isLasting(ctx, err) {
			return nil, err
		}
		f.report("remove the cause", "The copy of table %s lacks its present definition: %v", e.Name, err)
	}
	if e.Kind == connectors.TableReloadEnded {
		f.found = nil // the reload's beginning has reported it
	}
	if err := t.createPositions(ctx); err != nil {
		return nil, err
	}
	for attempt := 1; ; attempt++ {
		err := t.advance(ctx, f)
		if tp, ok := errors.AsType[notMine](err); ok {
			return nil, t.whose(ctx, tp.TopicPartition)
		}
		se, server := errors.AsType[*serverError](err)
		switch step, ok := errors.AsType[refusedStep](err); {
		case err == nil:
			t.known[f.tp] = f.next
			return f.found, nil
		case ok && f.refused == nil:
			f.refused = step.error
		case !server || se.verdict != gaveWay || attempt == flushes:
			return nil, err
		}
	}
}

// isLasting reports whether a retry cannot help against an error.
func isLasting(ctx context.Context, err error) bool {
	return ctx.Err() == nil && !connectors.IsRetriable(err) && !connectors.WantsRestart(err)
}

// refusedStep is a lasting error of a step that the sink can continue without.
type refusedStep struct{ error }

// step runs a statement that changes a table's definition, or removes its rows.
func (t *task) step(ctx context.Context, f *following, run func() error) error {
	if f.refused != nil {
		f.report("remove the cause", "The sink cannot apply the event %s of table %s: %v", f.Kind, f.Name, f.refused)
		return nil //nolint:nilerr // the finding has the error
	}
	err := run()
	if err == nil {
		return nil
	}
	if v := t.db.judge(err); v != passing && v != gaveWay && ctx.Err() == nil {
		return refusedStep{t.db.explain(err)}
	}
	return t.failure("change the copy of "+f.Name, err)
}

// describe finds the sample's target, and gives it the sample's columns as the first real row would.
func (t *task) describe(ctx context.Context, f *following, sample *record.Record) error {
	if sample.Value == nil {
		return nil
	}
	c, err := t.events.Read(sample)
	if err == nil {
		c, err = t.keyer.event(sample, c)
	}
	if c == nil || err != nil {
		return err
	}
	name, err := t.targetName(ctx, sample, c.Table)
	if err != nil {
		return err
	}
	f.target, f.table = name, c.Table
	delete(t.tables, name) // another task may have dropped the table or a column
	tgt, err := t.target(ctx, name, c.Table)
	if err == nil {
		_, err = t.fit(ctx, tgt, c.Table)
	}
	return err
}

// advance applies the event's steps, and commits the partition's position with its offset.
func (t *task) advance(ctx context.Context, f *following) error {
	tx, end, err := t.beginEvent(ctx, f.Kind == connectors.TableReloadEnded)
	if err != nil {
		return t.failure("begin", err)
	}
	defer end()
	all, err := t.lockPositions(ctx, tx, f)
	if err != nil {
		return err
	}
	was := all.marks()
	switch f.Kind {
	case connectors.TableDescribed:
		if all.own.Phase == begun && all.own.Reload != f.Reload { // an ended reload still waits for other partitions
			all.own.Reload, all.own.Phase = "", idle
		}
		err = t.followColumns(ctx, tx, f, all)
	case connectors.TableReloadBegun:
		if err = t.followColumns(ctx, tx, f, all); err == nil {
			err = t.beginReload(ctx, tx, f, all)
		}
	case connectors.TableReloadEnded:
		err = t.endReload(ctx, tx, f, all)
	case connectors.TableDropped:
		err = t.dropTable(ctx, tx, f, all)
	default:
	}
	if err == nil {
		err = t.storePositions(ctx, tx, f, all)
	}
	if err != nil {
		return err
	}
	if err := tx.commit(ctx); err != nil {
		// The sink's marks depend on the outcome, and a new task reads them from the database.
		return connectors.Restart(t.failure("cannot commit", err))
	}
	t.setMarking(f.tp, all.own)
	for _, name := range was {
		if !slices.Contains(all.marks(), name) {
			t.dropMarks(ctx, name)
		}
	}
	return nil
}

// followColumns stores the table's columns. When all partitions agree, it drops the removed columns.
func (t *task) followColumns(ctx context.Context, tx eventTx, f *following, all *positions) error {
	own := all.own
	if f.table == nil {
		return nil
	}
	if own.Target != f.target {
		*own = position{partition: own.partition, Table: own.Table, Target: f.target}
	} else if own.Phase == dropped {
		own.Phase = idle
	}
	var names []string
	for i := range f.table.Columns {
		names = append(names, f.table.Columns[i].Name)
	}
	former := slices.DeleteFunc(slices.Concat(own.Former, own.Columns), func(name string) bool {
		return lists(names, name) || !t.v.Bool(DropEnabled)
	})
	own.Columns, own.Former = names, former
	tgt := t.tables[f.target]
	same := func(p *position) bool { return p.Target == f.target && slices.Equal(p.Columns, names) }
	if len(former) == 0 || tgt == nil || !all.agree(f.Partitions, same) {
		return nil
	}
	var drops []string
	for i := range tgt.read {
		if c := &tgt.read[i]; lists(former, c.name) && !c.key {
			drops = append(drops, "DROP COLUMN "+t.dialect.column(c.name))
		}
	}
	for _, p := range all.list {
		p.Former = nil
	}
	if len(drops) == 0 {
		return nil
	}
	if why, err := t.shared(ctx, tx, f, f.target); why != "" || err != nil {
		if err == nil {
			f.report("drop them yourself", "Table %s keeps the dropped columns %s, because %s",
				f.target, strings.Join(former, ", "), why)
		}
		return err
	}
	return t.step(ctx, f, func() error {
		t.tc.Logger.Info("the sink drops columns", "table", f.target, "columns", former)
		err := tx.alter(ctx, "ALTER TABLE "+t.dialect.quote(f.target)+" "+strings.Join(drops, ", "))
		if err == nil {
			delete(t.tables, f.target)
		}
		return err
	})
}

// dropTable drops the target when the source's drop is the last table event of all partitions. If the source has
// created the table again, and a partition is ahead, the drop can take new rows along. The source reloads such a table.
func (t *task) dropTable(ctx context.Context, tx eventTx, f *following, all *positions) error {
	name := all.own.Target
	all.own.Reload, all.own.Phase = "", dropped
	same := func(p *position) bool { return p.Phase == dropped && p.Target == name }
	if name == "" || !t.v.Bool(DropEnabled) || !all.agree(f.Partitions, same) {
		return nil
	}
	if why, err := t.shared(ctx, tx, f, name); why != "" || err != nil {
		if err == nil {
			t.tc.Logger.Warn("the sink keeps a table whose source was dropped", "table", name, "reason", why)
		}
		return err
	}
	return t.step(ctx, f, func() error {
		t.tc.Logger.Info("the sink drops a table", "table", name)
		delete(t.tables, name)
		err := tx.alter(ctx, "DROP TABLE IF EXISTS "+t.dialect.quote(name))
		if err == nil {
			all.list = nil
		}
		return err
	})
}

// shared returns why a target may have rows of other sources than the event's table, or "".
func (t *task) shared(ctx context.Context, tx eventTx, f *following, target string) (string, error) {
	format, _ := naming(t.tc.Config, t.v)
	topics := t.tc.Config["topics"]
	switch {
	case t.v.Bool(tables.Merge):
		return tables.Merge + "=true lets other topics write to it", nil
	case !strings.Contains(format, "${table}") && !strings.Contains(format, "${topic}") &&
		(strings.TrimSpace(topics) == "" || strings.Contains(topics, ",")):
		return TableFormat + " lets other topics write to it", nil
	}
	rows, err := tx.query(ctx, "SELECT connector, topic FROM "+t.dialect.quote(t.positionsTable())+
		" WHERE target=? AND NOT (connector=? AND topic=? AND source=?) LIMIT 1",
		target, t.tc.Connector, f.tp.Topic, sourceID(f))
	if len(rows) == 0 {
		return "", t.failed("read "+t.positionsTable(), err)
	}
	return fmt.Sprintf("another table also writes to it, through connector %s and topic %s (if it no longer does, "+
		"delete its rows from %s)", rows[0][0], rows[0][1], t.positionsTable()), nil
}
