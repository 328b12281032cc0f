package migration

import "slices"

// relaxer plans the steps that let suspended tables continue. The sink may still have older rows to
// write, so it removes changed constraints, and leaves their new definitions to the cut-over.
type relaxer struct {
	*Merge
	// suspended has the target's names of the tables.
	suspended []string
}

func (r relaxer) concerns(p *Part) bool {
	return p.Table == "" || slices.Contains(r.suspended, p.Table)
}

func removal(p *Part) step { return step{Part: p, scripts: []script{{p.drop}}, partial: true} }

// constraints removes the changed constraints. That includes those which a user has added early.
func (r relaxer) constraints() (steps []step) {
	for _, p := range r.Target.of(constraintKinds...) {
		isOutdated := p.definition != "" && r.hasChanged(p.Key) && !r.isOwn(p.Key)
		// The sink switches foreign keys off, so only a different one can be in its way.
		isHarmless := p.Kind == kindForeignKey && !r.differs(p.Key)
		isRemovable := p.drop != "" && !isHarmless && !r.mayBeKey(p)
		if isOutdated && isRemovable && r.concerns(p) {
			steps = append(steps, removal(p))
		}
	}
	return steps
}

// mayBeKey reports whether the sink may need a unique index to find the rows.
func (r relaxer) mayBeKey(p *Part) bool {
	return p.Kind == kindUnique && len(r.Target.in(p.Table, kindPrimaryKey)) == 0 &&
		(r.Source.byKey[p.Key] != nil || r.Source.hasEqual(p))
}

// values makes room for new values.
func (r relaxer) values() (steps []step) {
	for _, p := range r.wanted(kindEnum, kindAttribute, kindCollation, kindTable) {
		switch present := r.Target.byKey[p.Key]; {
		case p.Kind == kindAttribute && r.Target.byKey[Key{Kind: kindType, Name: p.object}] != nil:
			steps = append(steps, r.change(p))
		case present == nil || !r.concerns(p):
		case p.Kind == kindEnum:
			steps = append(steps, step{Part: p, scripts: []script{addLabels(present, p)}, partial: true})
		case p.Kind == kindCollation:
			steps = append(steps, step{Part: p, scripts: []script{{present.alter + p.definition}}})
		case !r.Postgres:
			steps = append(steps, r.change(p))
		}
	}
	return append(steps, slices.DeleteFunc(r.partitionSteps(), func(s step) bool { return !r.concerns(s.Part) })...)
}

// routines replaces the functions that judge or compute values, and the functions that they call.
func (r relaxer) routines() (steps []step) {
	if !r.Postgres {
		return nil
	}
	callers := slices.DeleteFunc(r.Target.of(kindCheck, kindExpression, kindUnique, kindIndex), func(p *Part) bool {
		return !r.concerns(p)
	})
	for i := 0; i < len(callers); i++ {
		for _, p := range r.Source.of(kindRoutine) {
			if !mentions(callers[i].definition, p.identifier) || slices.Contains(callers, p) {
				continue
			}
			if callers = append(callers, p); r.isWanted(p) {
				s := r.change(p)
				steps = append(steps, step{Part: p, scripts: s.scripts[:1]})
			}
		}
	}
	return steps
}

// obstacles removes the objects that keep the sink from dropping or converting a column.
func (r relaxer) obstacles() (steps []step) {
	seen := map[*Part]bool{}
	for _, p := range r.Target.of(kindColumn) {
		if !r.concerns(p) || !r.differs(p.Key) || !r.hasChanged(p.Key) {
			continue
		}
		steps = append(steps, step{Part: p, scripts: []script{r.dropUsers(p, seen)}, partial: true})
	}
	for _, p := range r.Target.of(kindView, kindPolicy, kindExpression) {
		isRenamed := p.Kind != kindView && r.Source.hasEqual(p)
		// The sink follows the expression of a column that stays.
		stays := isRenamed || p.Kind == kindExpression && r.Source.byKey[Key{kindColumn, p.Table, p.Name}] != nil
		if p.definition == "" || stays || seen[p] {
			continue
		}
		if r.isGone(p) && r.concerns(p) {
			steps = append(steps, r.around(p, script{p.drop}))
		}
	}
	return steps
}
