package mysqlcdc

import (
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/connectors/record"
)

// cascadeGuard stops a source without table events before a change whose cascade the binlog lacks.
// Such a source has no way to tell its sinks, whose copies would keep the deleted children for
// good. It belongs to the stream's goroutine.
type cascadeGuard struct {
	// declared has the foreign keys of the captured tables, as the catalog has them now.
	declared map[tableID][]connectors.ForeignKey
	// byParent indexes the cascades among them. It is nil after a statement, until the next change.
	byParent map[tableID][]childCascade
}

type childCascade struct {
	snapshot.Cascade
	child tableID
}

// noteStatement forgets the foreign keys that a statement may have changed. A rename also changes
// those that refer to the table.
func (g *cascadeGuard) noteStatement(changes []tableChange, parsed bool) {
	g.byParent = nil
	isRename := func(c tableChange) bool { return c.old != tableID{} && c.old != c.id || len(c.renamed) > 0 }
	if !parsed || slices.ContainsFunc(changes, isRename) {
		clear(g.declared)
	}
	for _, c := range changes {
		delete(g.declared, c.id)
	}
}

// foreignKeys returns the foreign keys of a table, as the catalog has them.
func (g *cascadeGuard) foreignKeys(ctx context.Context, s *stream, id tableID) ([]connectors.ForeignKey, error) {
	if keys, isKnown := g.declared[id]; isKnown {
		return keys, nil
	}
	keys, err := s.children.readForeignKeys(ctx, id)
	if err != nil {
		return nil, err
	}
	if g.declared == nil {
		g.declared = map[tableID][]connectors.ForeignKey{}
	}
	g.declared[id] = keys
	return keys, nil
}

// cascadesFrom returns the cascades from a table to the captured ones.
func (g *cascadeGuard) cascadesFrom(ctx context.Context, s *stream, parent tableID) ([]childCascade, error) {
	if g.byParent != nil {
		return g.byParent[parent], nil
	}
	byParent := map[tableID][]childCascade{}
	for id := range s.Captured() {
		keys, err := g.foreignKeys(ctx, s, id)
		if err != nil {
			return nil, err
		}
		for _, key := range keys {
			if from := parentOf(&key).stored(s.server.lowerNames); cascades(&key) {
				byParent[from] = append(byParent[from], childCascade{snapshot.Cascade{Key: key}, id})
			}
		}
	}
	g.byParent = byParent
	return byParent[parent], nil
}

// stopAtCascade returns an error if a change may have run a cascade that no sink will learn of.
// after is nil for a delete. Both rows are nil for a delete that the stream does not decode.
func (s *stream) stopAtCascade(ctx context.Context, sh *shape, body *rowsBody, before, after record.Row) error {
	if s.set.cascades != cascadeStop || s.server.logsCascades {
		return nil
	}
	if body.op == record.OpCreate || body.unchecked || before == nil && body.op != record.OpDelete {
		return nil
	}
	all, err := s.cascadeGuard.cascadesFrom(ctx, s, sh.id)
	var children []string
	for _, c := range all {
		if before == nil && snapshot.Cascades(c.Key.OnDelete) || before != nil && c.Fires(sh.table, before, after) {
			children = append(children, c.child.String())
		}
	}
	if len(children) == 0 {
		return err
	}
	if err := s.Flush(ctx, false); err != nil { // the earlier changes need not wait
		return err
	}
	slices.Sort(children)
	return connectors.WithCode(configdef.Errorf("a change of table %s may have cascaded to %s, and the binlog has no "+
		"events for that: set %s, with which the source reloads these tables, or set %s if the target has the same "+
		"foreign keys or does not need the changes", sh.id, strings.Join(slices.Compact(children), ", "),
		configdef.Ref(connectors.TableEventsKey+"=true"), configdef.Ref(cascadeKey.Name+"="+cascadeReport)),
		connectors.CodeCascadeNotFollowed, "")
}
