package clickhousesink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

var _ connectors.TargetPlanner = (*task)(nil)

// PlanTargets implements connectors.TargetPlanner.
func (*task) PlanTargets(
	ctx context.Context, config map[string]string, surveyed []connectors.SurveyedTable,
) ([]connectors.TargetPlan, error) {
	t := &task{}
	defer t.Close()
	if err := t.Open(ctx, connectors.TaskContext{Config: config, Logger: slog.New(slog.DiscardHandler)}); err != nil {
		return nil, err
	}
	var denied error
	partial := map[string]bool{}
	for _, s := range surveyed {
		partial[s.Topic] = s.PartialOldRows
	}
	plan := func(ctx context.Context, p *connectors.TargetPlan, topic string, src *record.Table) error {
		err := t.planTarget(ctx, p, topic, src, partial[topic])
		if err == nil && !p.Exists {
			err = t.checkCreate(ctx, p.Name)
			denied = cmp.Or(denied, err)
		}
		return err
	}
	plans, err := follow.PlanTargets(ctx, config, surveyed, plan)
	follow.PlanOwners(ctx, t.ledger, config, plans)
	if err == nil && !slices.ContainsFunc(plans, func(p connectors.TargetPlan) bool { return p.Exists }) {
		err = denied
	}
	if err == nil {
		err = t.checkBalancer(ctx, plans)
	}
	return plans, err
}

// checkCreate returns an error if the user may not create a table. Its statement has an unknown type, and so creates
// nothing: the server checks privileges first.
func (t *task) checkCreate(ctx context.Context, table string) error {
	const readOnly, accessDenied, noDDL = 164, 497, 392
	_, err := t.db.query(ctx, "CREATE TABLE "+quote(table)+" (probe MillraceProbe) ENGINE = Memory")
	if !hasCode(err, readOnly, accessDenied, noDDL) {
		return nil
	}
	return connectors.WithCode(errors.New("the target's user may not create tables: run GRANT SELECT, INSERT, "+
		"CREATE TABLE, DROP TABLE, ALTER ON "+quote(cmp.Or(t.tc.Config[keyDatabase], "default"))+".* TO "+t.db.quotedUser()+
		", and give the user readonly=0 and allow_ddl=1"), connectors.CodeMissingPrivilege, "")
}

func unsuitable(err error) error { return connectors.WithCode(err, connectors.CodeTableUnsuitable, "") }

func (t *task) planTarget(
	ctx context.Context, p *connectors.TargetPlan, topic string, src *record.Table, partialOldRows bool,
) (err error) {
	p.Name = t.router.plannedName(topic, src)
	p.Query = t.firstQuery(p.Name)
	tgt, b, converts := &target{name: p.Name}, &blueprint{}, false
	if err := t.catalog.read(ctx, tgt); err != nil {
		return err
	}
	if p.Exists = len(tgt.names) > 0; p.Exists {
		p.Foreign, err = t.versions.isForeign(ctx, tgt)
		if err != nil {
			return err
		}
		if b, err = t.catalog.blueprintOf(ctx, tgt); err != nil {
			return err
		}
		hasRows, err := t.db.hasRows(ctx, p.Name)
		if err != nil {
			return err
		}
		converts = t.cfg.following.Retype && t.designer.mayAdopt(b, hasRows)
	}
	steps := t.designer.plan(tgt, src)
	for i, s := range steps {
		p.Columns = append(p.Columns, t.planColumn(tgt, src, s, !t.cfg.mode.insert && slices.Contains(src.Key, i), converts))
	}
	if !b.designed {
		if err := t.checkChoices(ctx, src, p.Columns); err != nil {
			return connectors.WithCode(err, connectors.CodeInvalidConfig, "")
		}
	} else if kept := t.designer.keptLayout(b, src); kept != nil {
		p.Findings = append(p.Findings, *kept)
	}
	switch {
	case !t.cfg.mode.insert && !src.HasKey():
		return follow.ErrNoKey
	case !p.Exists && !t.cfg.policy.Create:
		return follow.ErrNoTable
	}
	_, err = t.catalog.target(ctx, p.Name, src, false)
	if err == nil && p.Exists && !converts && !t.cfg.mode.insert {
		err = cmp.Or(t.checkEngine(b), t.matcher.checkKey(tgt, src, partialOldRows))
	}
	if err == nil && t.cfg.keepsCurrent() {
		_, err = t.current.checkName(ctx, p.Name)
	}
	return cmp.Or(err, t.cfg.checkNames(src), steps.Err())
}

// planColumn returns the type that a column has after the load. converts says that the sink gives
// the existing table its own types.
func (t *task) planColumn(
	tgt *target, src *record.Table, s tables.Step[string], inKey, converts bool,
) connectors.ColumnPlan {
	c := connectors.ColumnPlan{Name: s.Column.Name, SourceType: s.Column.Type, TargetType: s.Type}
	own, err := t.designer.typeOf(src, s.Column, inKey)
	switch s.Action {
	case tables.Add:
		c.TargetType = own
	case tables.Keep, tables.Widen:
		have := &tgt.columns[s.At]
		if converts && err == nil && (!t.designer.keepsType(have.text, src, s.Column) || have.sorting != inKey) {
			c.TargetType = own
		} else if s.Action == tables.Keep {
			c.TargetType = have.text
		}
	case tables.LeaveOut:
		c.Loss = "the column is left out"
		return c
	case tables.Refuse:
	}
	losses := []string{t.lossOf(c.TargetType, inKey)}
	if s.Column.Nullable && !inKey && c.TargetType != "" && c.TargetType != nullable(c.TargetType) {
		if losses = append(losses, "null is an error"); t.cfg.options.nullDefault {
			losses[1] = "null becomes the type's default"
		}
	}
	losses = append(losses, t.queryLosses(s.Column, c.TargetType, inKey)...)
	c.Loss = strings.Trim(strings.Join(losses, "; "), "; ")
	return c
}

// checkEngine returns an error if a table cannot replace and delete rows.
func (t *task) checkEngine(b *blueprint) error {
	switch {
	case strings.HasSuffix(b.engine, "MergeTree") && !b.replaces():
		return unsuitable(fmt.Errorf("table %s has the engine %s, which keeps all versions of a row: create it again "+
			"with ReplacingMergeTree(%s)", b.tgt.name, b.engine, t.cfg.version))
	case b.tgt.deleted < 0 && t.cfg.mode.deletes:
		return unsuitable(fmt.Errorf("table %s lacks the column that marks deletes: run ALTER TABLE %s ADD COLUMN %s UInt8",
			b.tgt.name, quote(b.tgt.name), quote(t.cfg.deleted)))
	}
	return nil
}

// lossOf names the values that a column cannot store.
func (t *task) lossOf(typ string, inKey bool) string {
	outside := "dates before 1900 or after 2299 are errors"
	switch to := parseType(typ); {
	case !t.cfg.options.farTimes:
	case to.scalar().kind == kindDateTime64 && to.scalar().scale <= 6:
		outside = "dates outside the years 1 to 9999 are errors"
	case to.kind == kindDate && to.signed && !inKey && t.cfg.policy.Evolve:
		outside = "a date before 1900 or after 2299 makes the column DateTime64"
	}
	switch {
	case strings.Contains(typ, "Nullable(Date") && t.cfg.options.zeroNull:
		return "zero dates become null; " + outside
	case strings.Contains(typ, "Date"):
		return "zero dates are errors; " + outside
	case strings.Contains(typ, "Decimal(76, 38)"):
		return "NaN, and more than 38 digits before or after the point, are errors"
	}
	return ""
}
