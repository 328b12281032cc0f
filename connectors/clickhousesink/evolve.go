package clickhousesink

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// fit makes the table suit the source's columns, as far as the policy allows, and returns which column goes where. It
// needs no row. Its errors belong to the table.
func (t *task) fit(ctx context.Context, tgt *target, src *record.Table) (*shape, error) {
	if s := tgt.shapes[src]; s != nil {
		return s, nil
	}
	if err := t.evolve(ctx, tgt, src); err != nil {
		return nil, tables.OfTable(tgt.name, err)
	}
	s, err := t.matcher.locate(tgt, src, src.Key)
	if err == nil {
		err = t.current.update(ctx, tgt.name)
	}
	if err != nil {
		return nil, tables.OfTable(tgt.name, err)
	}
	if len(tgt.shapes) >= maxShapes {
		clear(tgt.shapes)
	}
	tgt.shapes[src] = s
	return s, nil
}

func (t *task) evolve(ctx context.Context, tgt *target, src *record.Table) error {
	if err := t.cfg.checkNames(src); err != nil {
		return err
	}
	steps := t.designer.plan(tgt, src)
	if slices.ContainsFunc(steps, func(s tables.Step[string]) bool { return s.Action != tables.Keep }) {
		if err := t.catalog.read(ctx, tgt); err != nil { // somebody may have changed the table meanwhile
			return err
		}
		steps = t.designer.plan(tgt, src)
	}
	if err := steps.Err(); err != nil {
		return err
	}
	planned := tgt.names
	for _, s := range steps {
		err := s.Reason
		switch s.Action {
		case tables.Add:
			err = t.addColumn(ctx, tgt, s.Column, s.Type)
		case tables.Widen:
			err = t.widen(ctx, tgt, planned[s.At], s.Type)
		default:
		}
		if err == nil {
			continue
		}
		if !t.cfg.policy.LeaveOut || passes(err) {
			return err
		}
		t.left.Out(tgt.name, s.Column.Name, err.Error())
	}
	return nil
}

func (t *task) addColumn(ctx context.Context, tgt *target, c *record.Column, typ string) error {
	if err := t.follower.CheckAddition(tgt.name, c.Name); err != nil {
		return err
	}
	comment := ""
	if !t.designer.isOwnType(typ) {
		comment = " COMMENT " + literal(typeComment)
	}
	if value, err := t.designer.defaultOf(c, typ); err != nil {
		return fmt.Errorf("cannot add column %s to %s with the default %s: %w", c.Name, tgt.name, c.Default, err)
	} else if value != "" {
		typ += " DEFAULT " + value
	}
	verb := "ADD COLUMN IF NOT EXISTS"
	if t.cfg.serverVersion < 1901 {
		verb = "ADD COLUMN"
	}
	err := t.alter(ctx, tgt, verb, c.Name, typ+comment)
	if hasCode(err, 15, 44) { // another task was faster
		return t.catalog.read(ctx, tgt)
	}
	return err
}

func (t *task) widen(ctx context.Context, tgt *target, column, typ string) error {
	if err := t.follower.CheckTypes(ctx, tgt.name); err != nil { // the change could hide a user's
		return err
	}
	err := t.views.watchTypes(ctx, tgt.name, func() error { return t.alter(ctx, tgt, "MODIFY COLUMN", column, typ) })
	if err != nil {
		return err
	}
	return t.follower.CheckTypes(ctx, tgt.name)
}

// alter changes a column, and reads the table again.
func (t *task) alter(ctx context.Context, tgt *target, verb, column, typ string) error {
	if _, err := t.db.query(ctx, "ALTER TABLE "+quote(tgt.name)+" "+verb+" "+quote(column)+" "+typ); err != nil {
		return fmt.Errorf("cannot change column %s of table %s to %s: %w", column, tgt.name, typ, err)
	}
	t.tc.Logger.Info("changed a table", "table", tgt.name, "column", column, "type", typ)
	return t.catalog.read(ctx, tgt)
}

// fitRow is fit for one row. It also widens a column that would change the row's value: a guessed type, or one of
// another kind, does not tell in advance whether the values fit.
func (t *task) fitRow(ctx context.Context, tgt *target, src *record.Table, row record.Row) (*shape, error) {
	for attempt := 0; ; attempt++ {
		s, err := t.fit(ctx, tgt, src)
		if err != nil {
			return nil, err
		}
		to, lost := t.checkValues(tgt, s, row)
		if lost == nil {
			return s, nil
		}
		wide := t.designer.widerFor(to, lost)
		if t.designer.isOverridden(src, &src.Columns[s.at[tgt.find(to.name)]]) {
			wide = ""
		}
		switch {
		case attempt == 0: // somebody may have widened the column meanwhile
			err = t.catalog.read(ctx, tgt)
		case wide == "" && t.rounder.Allows(lost) && !t.matcher.inKey(tgt, s, to):
			t.rounder.Report(tgt.name, to.name, to.text)
			to.rounds = true
		case wide == "" || attempt > 3*len(row):
			return nil, tables.Changed(tgt.name, to.name, to.text, lost)
		default:
			err = t.widen(ctx, tgt, to.name, wide)
		}
		if err != nil {
			return nil, tables.OfTable(tgt.name, err)
		}
	}
}

// checkValues returns the first column that must not take the row's value as the column is now.
func (t *task) checkValues(tgt *target, s *shape, row record.Row) (*column, error) {
	for _, to := range s.days {
		if isFarDay(row[s.at[to]]) {
			return &tgt.columns[to], errFarDay
		}
	}
	for _, to := range s.checked {
		c, at := &tgt.columns[to], s.at[to]
		lost := c.precision.Check(&s.src.Columns[at], row[at])
		if lost == nil {
			continue
		}
		if accepted := t.rounder.Ignores(lost) || c.rounds && t.rounder.Allows(lost); !accepted || t.matcher.inKey(tgt, s, c) {
			return c, lost
		}
	}
	return nil, nil
}
