package snapshot

import (
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// CascadeMarks marks the transactions that may lack changes of a cascade. It belongs to the
// stream's goroutine. A nil CascadeMarks marks nothing.
type CascadeMarks[K Name] struct {
	told *directory
	id   func(schema, name string) K
	// omit marks a table in the stream's transaction.
	omit        func(K)
	undescribed func() []K
	// A description follows its table only when the stream has caught up. Until then, declared has the
	// table's foreign keys, and early has them by parent, as of the directory's version.
	declared map[K][]connectors.ForeignKey
	early    map[string][]childKey[K]
	version  uint64
}

type childKey[K Name] struct {
	*Cascade
	child K
}

// MarkCascades implements Snapshot.MarkCascades.
func (n *cascadeFollower[K, P]) MarkCascades(transaction func() string) *CascadeMarks[K] {
	if !n.omissions.MarksOmissions() {
		return nil
	}
	a := n.announcer
	n.cascadeMarks = &CascadeMarks[K]{
		told: a.told, id: a.ID, undescribed: n.undescribed, declared: map[K][]connectors.ForeignKey{},
		omit: func(id K) { n.omissions.MarkOmission(id, transaction()) },
	}
	return n.cascadeMarks
}

// undescribed returns the tables that may have cascades which the directory lacks.
func (n *cascadeFollower[K, P]) undescribed() (ids []K) {
	for id := range n.log.Captured() {
		name := id.String()
		isOmitted := n.announcer.Omits != nil && n.announcer.Omits(id)
		if !isOmitted && (n.announcer.told.byName[name] == nil || n.loads.lacksChanges(name)) {
			ids = append(ids, id)
		}
	}
	return ids
}

// Altered notes a statement that may have changed a table's foreign keys.
func (m *CascadeMarks[K]) Altered(id K) {
	if m != nil {
		delete(m.declared, id)
		m.early = nil
	}
}

// Refresh looks up the foreign keys of undescribed tables. The stream calls it before it marks
// changes.
func (m *CascadeMarks[K]) Refresh(lookUp func(K) ([]connectors.ForeignKey, error)) error {
	version := m.told.version.Load()
	if m.early != nil && m.version == version {
		return nil
	}
	declared, early := map[K][]connectors.ForeignKey{}, map[string][]childKey[K]{}
	for _, id := range m.undescribed() {
		keys, isCached := m.declared[id]
		if !isCached {
			var err error
			if keys, err = lookUp(id); err != nil {
				return err
			}
		}
		declared[id] = keys
		for _, key := range keys {
			if (Cascades(key.OnDelete) || Cascades(key.OnUpdate)) && !m.isDescribed(id, &key) {
				early[key.Parent] = append(early[key.Parent], childKey[K]{&Cascade{Key: key}, id})
			}
		}
	}
	m.declared, m.early, m.version = declared, early, version
	return nil
}

func (m *CascadeMarks[K]) isDescribed(id K, key *connectors.ForeignKey) bool {
	e := m.told.byName[id.String()]
	return e != nil && slices.ContainsFunc(e.Cascades, func(c Cascade) bool {
		return c.Key.Name == key.Name && c.Key.OnDelete == key.OnDelete && c.Key.OnUpdate == key.OnUpdate
	})
}

func (m *CascadeMarks[K]) keysTo(parent K) []childKey[K] {
	if m == nil {
		return nil
	}
	keys := slices.Clone(m.early[parent.String()])
	for _, e := range m.told.childrenOf(parent.String()) {
		keys = append(keys, childKey[K]{e.Cascade, m.id(e.child.Schema, e.child.Name)})
	}
	return keys
}

// RowChanged marks the cascades of a change that WriteCascades does not follow. after is nil for a
// delete.
func (m *CascadeMarks[K]) RowChanged(id K, t *record.Table, before, after record.Row) {
	for _, key := range m.keysTo(id) {
		if !key.Written && key.Fires(t, before, after) {
			m.markTree(key.child)
		}
	}
}

// RowsOmitted marks the cascades of changes that the stream leaves out.
func (m *CascadeMarks[K]) RowsOmitted(id K, op record.Op) {
	for _, key := range m.keysTo(id) {
		if key.follows(op) {
			m.markTree(key.child)
		}
	}
}

// markTree marks a table, and the tables that it cascades to.
func (m *CascadeMarks[K]) markTree(id K) {
	tables := []K{id}
	for i := 0; i < len(tables); i++ {
		m.markTable(tables[i])
		for _, key := range m.keysTo(tables[i]) {
			if !slices.Contains(tables, key.child) {
				tables = append(tables, key.child)
			}
		}
	}
}

func (m *CascadeMarks[K]) markTable(id K) {
	if m != nil {
		m.omit(id)
	}
}
