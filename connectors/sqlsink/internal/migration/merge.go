package migration

import (
	"slices"
	"strings"
)

// Merge decides which statements a target needs. It does no I/O.
type Merge struct {
	Base           *Baseline
	Source, Target Schema
	Postgres       bool
	// Dropped are the copies of the tables that the source has dropped.
	Dropped []string
	// Revocations follow the creation of a PostgreSQL object, by its catalog and OID.
	Revocations map[string]string
	// KeepsPrograms means that the source may hide routines, triggers and events, so none is dropped.
	KeepsPrograms bool
}

// MissingIDs returns the keys that Revocations needs.
func (m *Merge) MissingIDs() (ids []string) {
	for _, p := range m.wanted(creationOrder...) {
		if p.catalogID != "" {
			ids = append(ids, p.catalogID)
		}
	}
	return ids
}

// Leftovers returns the columns that the source has dropped, or that the sink has set aside.
func (m *Merge) Leftovers() (columns []Key) {
	for _, p := range m.Target.of(kindColumn) {
		isAside := strings.Contains(p.Name, "__old_") && m.Base.parts[p.Key].Target == ""
		if isLeft := m.isGone(p) || isAside && m.isOwn(p.Key); isLeft && m.Source.hasTable(p.Table) {
			columns = append(columns, p.Key)
		}
	}
	return columns
}

// script is a list of statements. PostgreSQL runs it in one transaction.
type script = []string

// step changes one part by the first script that succeeds.
type step struct {
	*Part
	scripts []script
	// partial means that the part does not have the source's definition afterwards.
	partial bool
}

// hasChanged reports whether the source has added, altered or dropped a part.
func (m *Merge) hasChanged(key Key) bool {
	return digest(m.Source.byKey[key]) != m.Base.parts[key].Source
}

func (m *Merge) differs(key Key) bool {
	return digest(m.Source.byKey[key]) != digest(m.Target.byKey[key])
}

// isOwn reports whether a part of the target does not come from the source.
func (m *Merge) isOwn(key Key) bool {
	was := m.Base.parts[key]
	if key.Kind == kindPrimaryKey && was.Target == "" && m.Base.Migrated { // the sink makes one of a unique index
		return false
	}
	return was.Source == "" && (was.Target != "" || m.Source.byKey[key] == nil)
}

func (m *Merge) isGone(p *Part) bool {
	mayBeHidden := m.KeepsPrograms && (p.Kind == kindRoutine || p.Kind == kindTrigger)
	return m.Source.byKey[p.Key] == nil && !m.isOwn(p.Key) && !mayBeHidden
}

// isWanted reports whether the target must get the source's definition of a part.
func (m *Merge) isWanted(p *Part) bool {
	present, isProperty := m.Target.byKey[p.Key], slices.Contains(properties, p.Kind)
	switch {
	case !m.differs(p.Key), present == nil && isProperty, p.Table != "" && !m.Target.hasTable(p.Table):
		return false
	case m.hasChanged(p.Key):
		return present == nil || !m.isOwn(p.Key)
	}
	// The part has made way for another change, or a migration has changed it and changed it back.
	mayBeDamaged := m.Base.Migrated && (present == nil || p.Table != "")
	return mayBeDamaged && digest(present) != m.Base.parts[p.Key].Target
}

func (m *Merge) wanted(kinds ...Kind) []*Part {
	return slices.DeleteFunc(m.Source.of(kinds...), func(p *Part) bool { return !m.isWanted(p) })
}

// renames pairs dropped parts with new ones of the same definition. A rename keeps grants and
// dependent objects, and builds no index.
func (m *Merge) renames() (steps []step) {
	taken := map[*Part]bool{}
	for _, old := range m.Target.of(creationOrder...) {
		if old.rename == "" || !m.isGone(old) {
			continue
		}
		for _, p := range m.Source.in(old.Table, old.Kind) {
			isNew := m.Target.byKey[p.Key] == nil && !taken[p] && m.isWanted(p)
			if isNew && p.definition == old.definition && p.Schema == old.Schema {
				taken[p] = true
				steps = append(steps, step{Part: p, scripts: []script{{old.rename + p.identifier}}})
				break
			}
		}
	}
	return steps
}

func (m *Merge) drops(kinds []Kind) (steps []step) {
	for _, p := range m.Target.of(kinds...) {
		endsWithTable := p.Table != "" && !m.Source.hasTable(p.Table) && p.Kind != kindForeignKey
		if m.isGone(p) && p.drop != "" && !endsWithTable {
			steps = append(steps, m.around(p, script{p.drop}))
		}
	}
	return steps
}

func (m *Merge) tableDrops() (steps []step) {
	for _, p := range m.Target.of(kindTable) {
		if slices.Contains(m.Dropped, p.Table) && !m.Source.hasTable(p.Table) {
			steps = append(steps, step{Part: p, scripts: []script{{"DROP TABLE " + p.object}}})
		}
	}
	return steps
}

func (m *Merge) changes(kind Kind) (steps []step) {
	if kind == kindPartition {
		return m.partitionSteps()
	}
	for _, p := range m.wanted(kind) {
		steps = append(steps, m.change(p))
	}
	return steps
}

// change returns the step that gives the target a part of the source. It may have no scripts.
func (m *Merge) change(p *Part) step {
	present, create := m.Target.byKey[p.Key], script{p.create, m.Revocations[p.catalogID]}
	if access := m.Base.parts[p.Key].Access; access != "" {
		create[1] = access
	}
	switch {
	case present == nil:
		return step{Part: p, scripts: []script{create}}
	case p.Kind == kindEnum:
		return m.changeEnum(present, p)
	case p.Kind == kindColumnOrder:
		return m.orderColumns(p)
	case p.Kind == kindIndexOrder:
		return m.orderIndexes(p)
	case p.Kind == kindTable && m.Postgres:
		return m.partitionTable(present, p)
	}
	s := step{Part: p}
	if p.alter != "" {
		s = m.around(present, script{p.alter})
	}
	switch {
	case p.create == "":
	case slices.Contains(properties, p.Kind): // the statement replaces a computed column
		if !m.hasOwnUser(present) {
			s.scripts = append(s.scripts, m.around(present, script{p.create}).scripts...)
		}
	case !m.Postgres && (p.alter != "" || p.definition == ""): // a failed creation would not undo the drop
	case present.drop != "":
		s.scripts = append(s.scripts, m.around(present, append(script{present.drop}, create...)).scripts...)
	}
	return s
}

// around returns a step that runs statements on a part of the target. If they fail, it drops the
// part's users first. A later round creates those again.
func (m *Merge) around(p *Part, statements script) step {
	s := step{Part: p, scripts: []script{statements}}
	if drops := m.dropUsers(p, map[*Part]bool{p: true}); len(drops) > 0 {
		s.scripts = append(s.scripts, append(drops, statements...))
	}
	return s
}

func (m *Merge) dropUsers(of *Part, seen map[*Part]bool) (drops script) {
	for _, p := range m.users(of) {
		if !seen[p] && !m.isOwn(p.Key) {
			seen[p] = true
			drops = append(append(drops, m.dropUsers(p, seen)...), p.drop)
		}
	}
	return drops
}

// users returns the target's parts that may prevent a change of another part.
func (m *Merge) users(of *Part) []*Part {
	kinds, names := []Kind{kindView, kindForeignKey, kindCheck, kindTrigger}, []string{of.identifier}
	if !m.Postgres {
		kinds = []Kind{kindForeignKey}
	}
	switch {
	case of.Kind == kindColumn, of.Kind == kindExpression:
		names = []string{of.Name, of.object}
	case of.Kind == kindPrimaryKey, of.Kind == kindUnique:
		kinds, names = []Kind{kindForeignKey}, []string{of.object}
	case of.Kind == kindEnum:
		kinds, names = append(kinds, kindColumn, kindIndex, kindUnique), []string{of.Name}
	case of.Kind != kindView && of.Kind != kindRoutine, !m.Postgres:
		return nil
	}
	return slices.DeleteFunc(m.Target.of(kinds...), func(p *Part) bool {
		return slices.ContainsFunc(names, func(name string) bool { return !mentions(p.create+" "+p.definition, name) })
	})
}

// hasOwnUser reports whether the target's own index or constraint would end with a column.
func (m *Merge) hasOwnUser(column *Part) bool {
	uses := func(p *Part) bool { return m.isOwn(p.Key) && mentions(p.definition, column.Name) }
	return slices.ContainsFunc(m.Target.in(column.Table, append([]Kind{kindSequence}, earlyDrops...)...), uses)
}

// misplaced returns the target's parts that must move to the end to get the source's order.
func (m *Merge) misplaced(table string, kinds ...Kind) (list []*Part) {
	rest := m.Target.in(table, kinds...)
	for _, p := range m.Source.in(table, kinds...) {
		present := m.Target.byKey[p.Key]
		if at := slices.Index(rest, present); at >= 0 {
			rest = rest[at+1:]
		} else if present != nil {
			list, rest = append(list, present), nil
		}
	}
	return list
}

// orderColumns moves the columns that the sink has added in another place than the source.
func (m *Merge) orderColumns(order *Part) step {
	moved := m.misplaced(order.Table, kindColumn)
	if len(moved) == 0 {
		return step{Part: order}
	}
	if m.Postgres {
		return m.appendColumns(order, moved)
	}
	var clauses []string
	place := " FIRST"
	for _, p := range m.Source.in(order.Table, kindColumn) {
		if present := m.Target.byKey[p.Key]; present != nil {
			clauses = append(clauses, strings.TrimPrefix(present.alter, "ALTER TABLE "+order.object+" ")+place)
			place = " AFTER " + p.Name
		}
	}
	return step{Part: order, scripts: []script{{"ALTER TABLE " + order.object + " " + strings.Join(clauses, ", ")}}}
}

// orderIndexes restores the order in which MySQL prints and prefers the indexes of a table.
func (m *Merge) orderIndexes(order *Part) step {
	var clauses []string
	alter := "ALTER TABLE " + order.object + " "
	for _, p := range slices.Concat(m.misplaced(order.Table, kindUnique), m.misplaced(order.Table, kindIndex)) {
		clauses = append(clauses, strings.TrimPrefix(p.alter, alter))
	}
	if len(clauses) == 0 {
		return step{Part: order}
	}
	return step{Part: order, scripts: []script{{alter + strings.Join(clauses, ", ")}}}
}
