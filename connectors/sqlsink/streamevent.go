package sqlsink

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// description is a table event with its sample.
type description struct {
	*connectors.TableEvent
	copy *tableCopy
	// table and layout have the target's column names. Only table has the columns of the shape.
	table  *record.Table
	layout tables.Layout
	// time is that of the event, in µs.
	time int64
	// settled means that the copy's previous description was applied completely.
	settled bool
}

// follow applies an event of a stream topic.
func (s *stream) follow(ctx context.Context, e *connectors.TableEvent, sample *record.Record) error {
	defer s.unlockDDL()
	defer s.keepMoving()()
	tp, d := partitionOf(sample), &description{TableEvent: e, time: time.Now().UnixMicro()}
	s.inEvent, s.eventID = true, fmt.Sprint(s.tc.Connector, tp.Topic, sample.Offset)
	var err error
	if s.offsets[tp] = sample.Offset; s.postgres() {
		s.offsets[tp]++
		err = s.begin(ctx)
	}
	if err == nil {
		err = s.applyEvent(ctx, d, sample)
	}
	s.inEvent, s.offsets[tp], s.cascades = false, sample.Offset+1, cascades{}
	clear(s.routes)
	if s.staged = true; err == nil && !e.Within {
		err = s.commit(ctx)
	}
	if err != nil && d.copy != nil {
		err = s.tableError(d.copy.Target, err)
	}
	if err != nil {
		return s.abort(ctx, err)
	}
	return nil
}

// keepMoving tells the worker that the task is alive while the server rewrites a large table.
func (s *stream) keepMoving() (stop func()) {
	done := make(chan struct{})
	go func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(time.Second):
				s.moved()
			}
		}
	}()
	return func() { close(done) }
}

func (s *stream) applyEvent(ctx context.Context, d *description, sample *record.Record) error {
	if d.copy = s.copies[copyID(tables.CopyOf(d.TableEvent, ""))]; d.copy != nil {
		s.touch(d.copy)
		if err := s.checkOwner(ctx, d.copy.Target); err != nil {
			return err
		}
	}
	if err := s.readSample(ctx, d, sample); err != nil || d.copy == nil {
		return err
	}
	switch {
	case d.Kind == connectors.TableDropped:
		return s.dropCopy(ctx, d)
	case d.table == nil:
		s.differ(d.copy, "an event of the table has lost its sample row in a transform")
	case d.Kind == connectors.TableReloadBegun:
		return s.beginLoad(ctx, d)
	case d.Kind == connectors.TableReloadEnded:
		return s.endLoad(ctx, d)
	case d.copy.Reload != nil && d.copy.Reload.ID != d.Reload && !d.copy.Todo.AddKey:
		if d.copy.Reload.Method == replacing {
			s.differ(d.copy, "its reload was stopped")
		}
		return s.forgetLoad(ctx, d.copy)
	}
	return nil
}

// readSample completes d, and gives the target the sample's name and columns.
func (s *stream) readSample(ctx context.Context, d *description, sample *record.Record) error {
	c, err := s.readChange(sample)
	if c == nil || err != nil {
		return err
	}
	if d.Definition == nil {
		d.Definition = &connectors.TableDefinition{}
	}
	name := s.streamName(c.Table, sample.Topic)
	if d.table, err = s.adaptTable(name, c.Table, d.Definition.Dialect); err != nil {
		return err
	}
	d.table.Key = s.declaredOrder(d.table, d.Definition)
	d.time, d.layout = tables.ChangeTime(sample, c), tables.LayoutOf(c.Table, d.Definition)
	for i := range d.layout.Columns {
		d.layout.Columns[i].Name = d.table.Columns[i].Name
	}
	if d.layout.Key = s.columnNames(d.layout.Key); !d.table.HasKey() {
		d.layout.Key = nil
	}
	text, err := json.Marshal([]any{name, d.Name, d.Origin, d.layout, d.Definition, s.following})
	if err != nil {
		return err
	}
	digest := shortHash(string(text))
	if d.copy != nil && d.copy.Digest == digest && d.copy.Target == name && len(d.copy.Hazards) == 0 {
		read := s.cachedTarget
		if d.Kind == connectors.TableReloadBegun { // a user may have dropped the table, and now wants it back
			read = s.readTarget
		}
		if tgt, err := read(ctx, name); tgt != nil || err != nil {
			return err
		}
	}
	d.settled = d.copy != nil && d.copy.Digest != "" && d.copy.Renaming == nil
	if err := s.placeCopy(ctx, d, name); err != nil {
		return err
	}
	if err := s.defineCopy(ctx, d); err != nil {
		return err
	}
	if err := s.retireShards(ctx, d); err != nil {
		return err
	}
	d.copy.Digest = digest
	return nil
}

// placeCopy gives the table its target, and sets aside a former table of that name.
func (s *stream) placeCopy(ctx context.Context, d *description, name string) error {
	want, f, holders := tables.CopyOf(d.TableEvent, name), s.following, s.byTarget[name]
	if len(holders) == 1 && holders[0].Connector == want.Connector && holders[0].Source == want.Source {
		f.Merge = false // the holder is the table's predecessor, not another shard
	}
	if d.copy != nil {
		holders = slices.Concat(holders, s.byTarget[d.copy.Target])
	}
	var known []tables.Copy
	for _, c := range holders {
		known = append(known, c.Copy)
	}
	changes, err := tables.PlanTable(known, want, f)
	if err != nil {
		return err
	}
	if changes.SetAside != nil {
		former := s.copies[copyID(*changes.SetAside)]
		if err := s.renameCopy(ctx, former, s.asideName(name, "")); err != nil {
			return err
		}
	}
	switch {
	case d.copy == nil:
		d.copy = &tableCopy{Copy: want}
		s.addCopy(d.copy)
	case changes.RenameFrom != "":
		err = s.renameCopy(ctx, d.copy, name)
	case changes.Unfilled:
		err = s.leaveTarget(ctx, d, name)
	}
	if err != nil {
		return err
	}
	d.copy.Copy, d.copy.Digest, d.copy.Dialect = want, "", d.Definition.Dialect
	s.placeShard(d)
	return nil
}

func (s *stream) renameCopy(ctx context.Context, c *tableCopy, name string) error {
	if err := s.renameTable(ctx, c.Target, name); err != nil {
		return err
	}
	s.moveCopy(c, name)
	if s.postgres() {
		return nil
	}
	return s.checkpoint(ctx) // the next statement may create a table with the old name
}

// leaveTarget starts a new target for a table whose old one cannot be renamed.
func (s *stream) leaveTarget(ctx context.Context, d *description, name string) error {
	c := d.copy
	if err := s.forgetLoad(ctx, c); err != nil {
		return err
	}
	if c.Shard != "" && s.following.Drop {
		if err := s.removeRows(ctx, c, "", d.time); err != nil {
			return err
		}
	}
	s.differ(c, "the sink could not rename its former target "+c.Target+" ("+tables.RenameEnabled+")")
	c.Layout, c.Todo, c.Shard = tables.Layout{}, columnWork{}, ""
	s.moveCopy(c, name)
	return nil
}

// asideName returns the name to which the present event sets a table or one of its shards aside.
func (s *stream) asideName(name, shard string) string {
	if !s.postgres() {
		return tables.AsideName(name, s.eventID+shard)
	}
	schema, table := splitName(name)
	return joinName(schema, tables.AsideName(table, s.eventID+shard))
}

// defineCopy creates or changes the target.
func (s *stream) defineCopy(ctx context.Context, d *description) error {
	c := d.copy
	tgt, err := s.readTarget(ctx, c.Target)
	switch {
	case err != nil:
	case tgt == nil:
		err = s.createCopy(ctx, d, "its target was missing")
	case s.hasOtherShape(tgt):
		err = s.restartCopy(ctx, d, tables.TableShape+" has changed")
	default:
		err = s.changeCopy(ctx, d, tgt)
	}
	if err != nil {
		return err
	}
	c.Unique = nil
	for _, index := range d.Definition.Indexes {
		if index.Unique && !index.Primary && index.SQL == "" {
			c.Unique = append(c.Unique, s.columnNames(index.Columns))
		}
	}
	return s.defineCascades(ctx, d)
}

// createCopy creates the target. why explains the loss of the rows of a known table.
func (s *stream) createCopy(ctx context.Context, d *description, why string) error {
	c := d.copy
	if !s.policy.Create {
		return s.errNoTable(c.Target)
	}
	for _, o := range s.byTarget[c.Target] {
		if len(o.Layout.Columns) > 0 {
			s.differ(o, why)
		}
	}
	if err := s.forgetLoad(ctx, c); err != nil {
		return err
	}
	if c.Differs != "" { // define then commits the finding first
		if err := s.begin(ctx); err != nil {
			return err
		}
	}
	c.Layout, c.Todo, c.Renaming, c.Hazards = d.layout, columnWork{}, nil, nil
	return s.create(ctx, c.Target, d.table)
}

// restartCopy sets aside a target whose rows cannot be converted and must not be lost, and creates a new one.
func (s *stream) restartCopy(ctx context.Context, d *description, why string) error {
	if err := s.renameTable(ctx, d.copy.Target, s.asideName(d.copy.Target, "")); err != nil {
		return err
	}
	return s.createCopy(ctx, d, why)
}

// hasOtherShape reports whether a table keeps deleted rows that the present shape would remove.
func (t *task) hasOtherShape(tgt *target) bool {
	shape := t.following.Shape
	return shape != tables.History && slices.Contains(tgt.names, tables.ValidTo) ||
		shape != tables.SoftDelete && slices.Contains(tgt.names, tables.DeletedAt)
}

// dropCopy follows the drop of a source's table.
func (s *stream) dropCopy(ctx context.Context, d *description) error {
	c := d.copy
	err := s.forgetLoad(ctx, c)
	c.Dropped, c.Digest = true, ""
	switch {
	case err == nil && !s.following.Drop:
		return s.retireShards(ctx, d)
	case err != nil || len(c.Layout.Columns) == 0 || s.following.Merge && c.Shard == "":
		return err
	case c.Shard == "":
		err = s.drop(ctx, c.Target)
	default:
		err = s.dropShard(ctx, d)
	}
	if err == nil {
		s.removeCopy(c)
	}
	return err
}

// readTarget reads a table's columns. It returns nil if the table does not exist.
func (t *task) readTarget(ctx context.Context, name string) (*target, error) {
	tgt := t.tables[name]
	if tgt == nil {
		tgt = &target{name: name}
	}
	if err := t.columns(ctx, tgt); err != nil || len(tgt.read) == 0 {
		delete(t.tables, name)
		return nil, err
	}
	t.tables[name] = tgt
	return tgt, nil
}

// cachedTarget is readTarget, unless the columns were read recently.
func (t *task) cachedTarget(ctx context.Context, name string) (*target, error) {
	if tgt := t.tables[name]; tgt != nil && time.Since(tgt.seen) < lookAge {
		return tgt, nil
	}
	return t.readTarget(ctx, name)
}

// presentTarget is cachedTarget for a table that must exist.
func (t *task) presentTarget(ctx context.Context, name string) (*target, error) {
	tgt, err := t.cachedTarget(ctx, name)
	if tgt == nil && err == nil {
		err = tables.Errorf(name, "table %s no longer exists at %s: reload its source table", name, t.shown)
	}
	return tgt, err
}
