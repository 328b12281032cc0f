package postgrescdc

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/connectors/record"
)

// handleOf returns the snapshot.Description.Handle of a table.
func handleOf(oid uint32) string { return strconv.FormatUint(uint64(oid), 10) }

// announceTables turns table events on if the config asks for them.
func (s *tableWatcher) announceTables(ctx context.Context, tc connectors.SourceContext) error {
	if !s.set.TableEvents {
		return nil
	}
	return s.snap.Announce(ctx, tc, snapshot.Announcer[tableID]{
		Options: &s.set.Options, Catalog: s.set.db, Envelope: s.schema.envelope, Refresh: s.refresh,
		ID:      func(schema, name string) tableID { return tableID{schema, name} },
		Batch:   func() *cdc.Batch { return s.batch },
		Selects: s.set.filter.table,
	})
}

// refresh acts on all changes up to now that the log lacks.
func (s *tableWatcher) refresh(ctx context.Context) error {
	v, err := s.checkTables(ctx, true)
	if err != nil {
		return err
	}
	if !v.complete() {
		return fmt.Errorf("publication %s is missing, or leaves out some kinds of changes", s.set.publication)
	}
	if err := s.adopt(ctx, v); err != nil {
		return err
	}
	c, err := s.set.dial(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	for _, t := range s.polls.tables() {
		if err := s.poll(ctx, c, t); err != nil {
			return err
		}
	}
	return nil
}

// describeRelation describes a table before a change, if the sinks know it by another name or with other columns.
func (s *stream) describeRelation(ctx context.Context, oid uint32) error {
	sh := s.shapes[oid]
	if !s.set.TableEvents || s.muted || sh == nil || !sh.captured || !s.snap.NeedsDescription(sh.id, sh.handle, sh.table) {
		return nil
	}
	m, err := parseRelation([]byte(sh.body))
	if err != nil {
		return err
	}
	// The shape's parts from the catalog may be older than the last description.
	sh, cat, err := s.schema.relation(ctx, &m, sh.body, s.txn.xid, s.known.byOID[oid])
	if err != nil {
		return err
	}
	if s.shapes[oid] = sh; !s.snap.NeedsDescription(sh.id, sh.handle, sh.table) {
		return nil
	}
	if err := s.dropPredecessor(ctx, sh); err != nil {
		return err
	}
	d := sh.description()
	d.Definition = &connectors.TableDefinition{Dialect: "postgres"}
	described, last := s.snap.Columns(sh.handle)
	for i, number := range numberColumns(sh, cat, described, last) {
		c := &sh.columns[i]
		d.Definition.Columns = append(d.Definition.Columns, connectors.ColumnDefinition{ID: number, Name: c.col.Name})
		if c.out >= 0 && number > last && !cat.fills(number, &sh.table.Columns[c.out]) {
			s.snap.Reload(sh.id, "has the new column "+c.col.Name+", whose type has changed since")
		}
	}
	if cdc.Restrict(d.Definition, sh.table); cat != nil {
		d.Storage = cat.storage
	}
	s.emitted()
	s.snap.DescribeNow(sh.id, d)
	signal(s.wake)
	return nil
}

// fills gives a new column the value that existing rows got for it. It returns false if the value has another type by
// now. t may be nil.
func (t *catalogTable) fills(number int, col *record.Column) bool {
	col.Added, col.Filled = false, nil
	if t == nil || !slices.Contains(t.numbers, number) {
		return true
	}
	now := &t.columns[slices.Index(t.numbers, number)]
	if now.Type == col.Type {
		col.Added, col.Filled = now.Added, now.Filled
	}
	return col.Added == now.Added
}

func (sh *shape) description() snapshot.Description {
	return snapshot.Description{Handle: sh.handle, Topic: sh.topic, Shape: sh.table}
}

// unannounced compares the described tables with a survey. It returns the handles of dropped tables, and the tables
// that need a description. A table that only leaves the publication or the filter still exists, so its copies stay.
func (s *stream) unannounced(v *survey) (dropped []string, unknown []tableID) {
	if !s.set.TableEvents {
		return nil, nil
	}
	for handle, id := range s.snap.Described(v.described) {
		if oid := oidOf(handle); v.tables[oid] == nil && (v.info.names[oid] != id || id == tableID{}) {
			dropped = append(dropped, handle)
		}
	}
	for oid, t := range v.tables {
		if t.published && !s.snap.Knows(t.id(), handleOf(oid)) && !s.snap.Reading(t.id()) {
			unknown = append(unknown, t.id())
		}
	}
	return dropped, unknown
}

// noteVanished finds the tables that are absent after a lost log. On another server, an OID with
// another name is no rename.
func (s *stream) noteVanished(v *survey, isOtherServer bool) {
	dropped, _ := s.unannounced(v)
	for _, handle := range dropped {
		s.snap.Vanished(handle)
	}
	for handle, id := range s.snap.Described(v.described) {
		if isOtherServer && v.info.names[oidOf(handle)] != id {
			s.snap.Vanished(handle)
		}
	}
}

// announceSurvey drops and describes the tables of unannounced.
func (s *stream) announceSurvey(changes []tableChange, v *survey) {
	dropped, unknown := s.unannounced(v)
	var names map[string]tableID
	if len(dropped) > 0 {
		names = s.snap.Described(v.described)
	}
	for _, handle := range dropped {
		s.announceDrop(names[handle], handle, changes, v)
	}
	for _, id := range unknown {
		s.snap.Altered(id)
	}
}

// followSchema corrects the name in a table's shape after ALTER SCHEMA … RENAME, for which some versions of the server
// send no new relation.
func (s *stream) followSchema(now *tableState, v *survey) {
	sh := s.shapes[now.OID]
	if sh == nil || sh.id.name != now.Name || sh.id.schema == now.Schema || !v.visible.sees([]uint32{sh.xid}) {
		return
	}
	const oidBytes = 4
	moved := *sh
	moved.body = sh.body[:oidBytes] + now.Schema + sh.body[oidBytes+len(sh.id.schema):]
	s.shapes[now.OID], s.outdated[now.OID] = &moved, true
}
