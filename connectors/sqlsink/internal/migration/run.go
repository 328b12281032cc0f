package migration

import (
	"cmp"
	"context"
	"slices"
	"strings"
)

// Database is the target of a merge.
type Database interface {
	ReadTarget(ctx context.Context) (Schema, error)
	// Exec runs statements, in one transaction if the server can.
	Exec(ctx context.Context, statements []string) error
	Save(ctx context.Context, base *Baseline) error
}

// Outcome is the latest attempt to change a part.
type Outcome struct {
	Key
	Statement string
	// Err is the server's refusal.
	Err error
}

// Runner applies a Merge. It can be repeated after any failure.
type Runner struct {
	Merge
	DB       Database
	Outcomes []Outcome
	// Created has the kinds and names of the new objects outside the tables, as in ALTER.
	Created []string
	// ChecksForeignKeys means that the sink cannot switch foreign keys off.
	ChecksForeignKeys bool
	// changeCount counts the successful steps.
	changeCount int
	begun       bool
}

// roundsMax bounds the chains of dependencies that creationOrder does not resolve.
const roundsMax = 10

// Relax lets the suspended tables continue. With obstacles, it also drops the views and triggers
// that are in the sink's way, which needs a stored baseline.
func (r *Runner) Relax(ctx context.Context, suspended []string, obstacles bool) error {
	relax := relaxer{&r.Merge, suspended}
	phases := []func() []step{relax.constraints, relax.values, relax.routines}
	if obstacles {
		phases = append(phases, relax.obstacles)
	}
	if err := r.runRound(ctx, phases); err != nil {
		return err
	}
	return r.adoptEqual(ctx, kindPartition, kindEnum)
}

// Complete merges all changes. With live, it leaves out the objects that could disturb the sink,
// and returns them.
func (r *Runner) Complete(ctx context.Context, live bool) (postponed []Key, err error) {
	phases, last := r.completion(live)
	for round, before := 0, -1; round < roundsMax && before < r.changeCount; round++ {
		before = r.changeCount
		r.Outcomes = slices.DeleteFunc(r.Outcomes, func(o Outcome) bool { return o.Err != nil })
		if err := r.runRound(ctx, phases); err != nil {
			return nil, err
		}
	}
	if !live {
		return nil, nil
	}
	for _, p := range r.wanted(last...) {
		postponed = append(postponed, p.Key)
	}
	return postponed, r.adoptEqual(ctx, creationOrder...)
}

// completion returns the phases of Complete in their order, and the kinds that live postpones.
func (r *Runner) completion(live bool) (phases []func() []step, last []Kind) {
	last = []Kind{kindTrigger, kindRowSecurity}
	if r.ChecksForeignKeys {
		last = append(last, kindForeignKey)
	}
	phases = []func() []step{r.renames, func() []step { return r.drops(earlyDrops) }, r.tableDrops}
	for _, kind := range creationOrder {
		if !live || !slices.Contains(last, kind) && kind != kindComment {
			phases = append(phases, func() []step { return r.changes(kind) })
		}
	}
	return append(phases, func() []step { return r.drops(lateDrops) }), last
}

// adoptEqual records the changed parts that both databases have, so that their next change is
// merged too.
func (r *Runner) adoptEqual(ctx context.Context, kinds ...Kind) error {
	equal := slices.DeleteFunc(r.Source.of(kinds...), func(p *Part) bool {
		return !r.hasChanged(p.Key) || r.differs(p.Key)
	})
	if len(equal) == 0 {
		return nil
	}
	for _, p := range equal {
		r.Base.advance(p.Key, r.Source, r.Target)
	}
	return r.DB.Save(ctx, r.Base)
}

func (r *Runner) runRound(ctx context.Context, phases []func() []step) error {
	for _, plan := range phases {
		if err := r.runPhase(ctx, plan); err != nil {
			return err
		}
	}
	return nil
}

func (r *Runner) runPhase(ctx context.Context, plan func() []step) (err error) {
	isEmpty := func(s step) bool { return strings.Join(slices.Concat(s.scripts...), "") == "" }
	if len(slices.DeleteFunc(plan(), isEmpty)) == 0 {
		return nil
	}
	if err := r.begin(ctx); err != nil {
		return err
	}
	var merged []Key
	for _, s := range slices.DeleteFunc(plan(), isEmpty) { // begin has changed the baseline
		if r.runStep(ctx, s) && !s.partial {
			merged = append(merged, s.Key)
		}
	}
	r.Target, err = r.DB.ReadTarget(ctx)
	if err != nil || len(merged) == 0 {
		return err
	}
	for _, key := range merged { // the server may print a definition differently after it has read it
		r.Base.advance(key, r.Source, r.Target)
	}
	return r.DB.Save(ctx, r.Base)
}

// begin stores all that a later run needs to restore the parts that this one drops.
func (r *Runner) begin(ctx context.Context) error {
	if r.begun {
		return nil
	}
	r.begun, r.Base.Migrated = true, true
	for _, p := range r.Target.of(kindView, kindRoutine) {
		v := r.Base.parts[p.Key]
		v.Key, v.Access = p.Key, p.access
		r.Base.parts[p.Key] = v
	}
	return r.DB.Save(ctx, r.Base)
}

// runStep reports whether one of a step's scripts has succeeded.
func (r *Runner) runStep(ctx context.Context, s step) bool {
	var first Outcome
	for _, statements := range s.scripts {
		statements = slices.DeleteFunc(slices.Clone(statements), func(text string) bool { return text == "" })
		o := Outcome{s.Key, strings.Join(statements, "; "), r.DB.Exec(ctx, statements)}
		if o.Err != nil {
			first = cmp.Or(first, o)
			continue
		}
		if isNew := r.Target.byKey[s.Key] == nil && r.Base.parts[s.Key].Target == ""; isNew && s.catalogID != "" {
			r.Created = append(r.Created, s.object)
		}
		r.changeCount++
		r.Outcomes = append(r.Outcomes, o)
		return true
	}
	r.Outcomes = append(r.Outcomes, first)
	return false
}
