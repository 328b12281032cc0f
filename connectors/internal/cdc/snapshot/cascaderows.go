package snapshot

import (
	"bytes"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/rowstate"
	"github.com/millrace/millrace/connectors/internal/cdc/window"
	"github.com/millrace/millrace/connectors/record"
)

// A written cascade becomes changes of the child rows. They precede the change of their parent, and
// each one leaves the references with its batch. So after a crash, the parent's change continues
// with the other children.

const (
	// cascadePage is the number of child rows that are found, and read, together.
	cascadePage = 100
	// cascadeDepthMax is above InnoDB's limit of 15.
	cascadeDepthMax = 32
)

// CascadeWriter is a stream that writes the changes of child rows. It is called on the stream's
// goroutine.
type CascadeWriter[K Name] interface {
	// ChildShape returns the described shape of a table at the stream's position, or nil if that is
	// unknown.
	ChildShape(id K) *record.Table
	// ReadChildren returns the table's present rows with the keys of some rows. They have all changes
	// of the stream's transaction, and may have later ones. An error that is not retriable only causes
	// a reload.
	ReadChildren(ctx context.Context, id K, keys []record.Row) ([]record.Row, error)
	// WriteChild emits a change, which is a delete if after is nil. It may flush.
	WriteChild(ctx context.Context, id K, before, after record.Row) error
}

// rowChange is an update of a row, or its delete if after is nil.
type rowChange[K Name] struct {
	id            K
	shape         *record.Table
	before, after record.Row
}

// cascadeRun follows the cascades of one change from the log.
type cascadeRun[K Name, P Place[P]] struct {
	n      *cascadeFollower[K, P]
	writer CascadeWriter[K]
	// path leads from that change to the present one. A cycle of rows ends at a row of the path.
	path []rowChange[K]
}

// WriteCascades implements Snapshot.WriteCascades.
func (n *cascadeFollower[K, P]) WriteCascades(
	ctx context.Context, w CascadeWriter[K], id K, t *record.Table, before, after record.Row,
) error {
	run := cascadeRun[K, P]{n: n, writer: w}
	return run.follow(ctx, rowChange[K]{id, t, before, after})
}

func (r *cascadeRun[K, P]) follow(ctx context.Context, parent rowChange[K]) error {
	for _, e := range r.n.announcer.told.childrenOf(parent.id.String()) {
		if !e.Written || !e.Fires(parent.shape, parent.before, parent.after) {
			continue
		}
		old, next := parent.effect(e.Cascade)
		child, exact := r.n.announcer.ID(e.child.Schema, e.child.Name), false
		if isPlain(old) && isPlain(next) && len(r.path) < cascadeDepthMax &&
			r.n.isIndexed(parent.id, parent.shape, e.Key.ParentColumns) {
			var err error
			r.path = append(r.path, parent)
			if exact, err = r.changeChildren(ctx, child, e.Cascade, old, next); err != nil {
				return err
			}
			r.path = r.path[:len(r.path)-1]
		}
		if !exact {
			r.n.DoubtCascades(child)
			r.n.cascadeMarks.markTree(child)
		}
	}
	return nil
}

// Fires reports whether the change of a parent may change its children. after is nil for a delete.
func (c *Cascade) Fires(t *record.Table, before, after record.Row) bool {
	changes := after == nil && Cascades(c.Key.OnDelete)
	for _, name := range c.Key.ParentColumns {
		at := cdc.ColumnIndex(t, name)
		if at >= 0 && before[at].IsNull() {
			return false
		}
		changes = changes || after != nil && Cascades(c.Key.OnUpdate) && (at < 0 || !before[at].Equal(after[at]))
	}
	return changes
}

// effect returns the old and new foreign key values of a change's child rows. next is nil if the
// children are deleted. Unknown values are absent.
func (c *rowChange[K]) effect(by *Cascade) (old, next record.Row) {
	old, action := valuesOf(c.shape, c.before, by.Key.ParentColumns), by.Key.OnDelete
	if c.after != nil {
		next, action = valuesOf(c.shape, c.after, by.Key.ParentColumns), by.Key.OnUpdate
	}
	switch action {
	case "CASCADE":
		return old, next
	case "SET NULL":
		return old, slices.Repeat(record.Row{record.Null()}, len(old))
	}
	return old, make(record.Row, len(old))
}

// valuesOf returns some values of a row.
func valuesOf(t *record.Table, row record.Row, columns []string) record.Row {
	values := make(record.Row, len(columns))
	for i, name := range columns {
		if at := cdc.ColumnIndex(t, name); at >= 0 {
			values[i] = row[at]
		}
	}
	return values
}

// isPlain reports whether values are known, and look the same in a child's column, which may trim
// spaces.
func isPlain(values record.Row) bool {
	return !slices.ContainsFunc(values, func(d record.Datum) bool {
		return d.Kind == record.KindAbsent || d.Kind == record.KindText && bytes.HasSuffix(d.B, []byte(" "))
	})
}

// changeChildren gives the rows with old values in a foreign key the next ones, or deletes them. It
// reports whether it could tell these rows.
func (r *cascadeRun[K, P]) changeChildren(
	ctx context.Context, id K, by *Cascade, old, next record.Row,
) (exact bool, err error) {
	n := r.n
	if n.announcer.rows == nil {
		return false, nil
	}
	shape := r.writer.ChildShape(id)
	references := n.references.followReferences(n.announcer.Batch())
	if n.loads.lacksChanges(id.String()) {
		references.Doubt(id.String())
	}
	if shape == nil || n.loads.awaitsRepair(id.String()) {
		return false, nil
	}
	search := references.Search(shape, by.Key.Columns, old)
	if search == nil || search.Partial && !n.loads.Reading(id) {
		return false, nil
	}
	if search.Partial {
		n.missUnread(id, by, search, old, next)
		n.cascadeMarks.markTree(id)
	}
	for page := search.Next(cascadePage); len(page) > 0 && search.Exact(); page = search.Next(cascadePage) {
		if exact, err := r.changePage(ctx, rowChange[K]{id: id, shape: shape}, search, page, next); !exact {
			return false, err
		}
	}
	return search.Exact(), nil
}

// missUnread handles the children that a running load has not emitted. They must not follow in an
// older state, and their own children cannot be found.
func (n *cascadeFollower[K, P]) missUnread(id K, by *Cascade, search *rowstate.Search, old, next record.Row) {
	all := record.Table{Key: make([]int, len(old))}
	for i := range all.Key {
		all.Key[i] = i
	}
	for _, w := range n.inFlight.windowsOf(id) {
		w.orphan(by, string(window.AppendKey(nil, &all, old)))
		w.spoiled = w.spoiled || search.Collates()
	}
	changed := func(column string) bool { return slices.Contains(by.Key.Columns, column) }
	for _, e := range n.announcer.told.childrenOf(id.String()) {
		if next == nil && Cascades(e.Key.OnDelete) ||
			next != nil && Cascades(e.Key.OnUpdate) && slices.ContainsFunc(e.Key.ParentColumns, changed) {
			n.DoubtCascades(n.announcer.ID(e.child.Schema, e.child.Name))
		}
	}
}

// changePage changes the rows of some entries. c has their table.
func (r *cascadeRun[K, P]) changePage(
	ctx context.Context, c rowChange[K], search *rowstate.Search, page []string, next record.Row,
) (exact bool, err error) {
	find := func(entry string) bool {
		if c.before, c.after = search.Row(entry), nil; c.before != nil && next != nil {
			c.after = slices.Clone(c.before)
			for i, at := range search.Columns() {
				c.after[at] = next[i]
			}
		}
		return c.before != nil && !r.isOnPath(&c)
	}
	var keys []record.Row
	for i := 0; next != nil && i < len(page); i++ {
		if find(page[i]) {
			keys = append(keys, c.after)
		}
	}
	present, exact, err := r.read(ctx, &c, keys)
	for i := 0; exact && err == nil && i < len(page); i++ {
		if find(page[i]) {
			err = r.write(ctx, c, present)
		}
	}
	return exact && err == nil, err
}

func (r *cascadeRun[K, P]) isOnPath(c *rowChange[K]) bool {
	key := window.AppendKey(nil, c.shape, c.before)
	return slices.ContainsFunc(r.path, func(p rowChange[K]) bool {
		return p.id == c.id && bytes.Equal(window.AppendKey(nil, p.shape, p.before), key)
	})
}

// read returns the present rows with some keys, by key. ok is false if the table cannot be read.
func (r *cascadeRun[K, P]) read(
	ctx context.Context, c *rowChange[K], keys []record.Row,
) (present map[string]record.Row, ok bool, err error) {
	if len(keys) == 0 {
		return nil, true, nil
	}
	rows, err := r.writer.ReadChildren(ctx, c.id, keys)
	if err != nil && ctx.Err() == nil && !connectors.IsRetriable(err) {
		r.n.logger.Info("the connector cannot read the rows that a cascade has updated", "table", c.id, "err", err)
		return nil, false, nil
	}
	present = make(map[string]record.Row, len(rows))
	for _, row := range rows {
		present[string(window.AppendKey(nil, c.shape, row))] = row
	}
	return present, true, err
}

// write emits the change of a child, after those of its own children. An update takes the columns
// that the references lack from the present row.
func (r *cascadeRun[K, P]) write(ctx context.Context, c rowChange[K], present map[string]record.Row) error {
	n := r.n
	n.ParentRowChanged(c.id, c.shape, c.before, c.after, c.after == nil)
	n.cascadeMarks.RowChanged(c.id, c.shape, c.before, c.after)
	if err := r.follow(ctx, c); err != nil {
		return err
	}
	defer func() { n.references.followReferences(n.announcer.Batch()) }()
	if c.after == nil {
		return r.writer.WriteChild(ctx, c.id, c.before, nil)
	}
	key := window.AppendKey(nil, c.shape, c.after)
	if row := present[string(key)]; row != nil {
		before, after := slices.Clone(row), slices.Clone(row)
		window.Overlay(before, c.before)
		window.Overlay(after, c.after)
		return r.writer.WriteChild(ctx, c.id, before, after)
	}
	// A later change has deleted the row or changed its key. The sinks get the row's final state
	// from that change.
	n.cascadeMarks.markTable(c.id)
	references := n.references.followReferences(n.announcer.Batch())
	n.inFlight.Touch(c.id, record.OpDelete, c.shape, c.after)
	if bytes.Equal(key, window.AppendKey(nil, c.shape, c.before)) {
		references.Change(c.shape, c.before, c.after)
		return nil
	}
	references.Change(c.shape, nil, c.after)
	return r.writer.WriteChild(ctx, c.id, c.before, nil)
}
