package cutover

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// installedCounters advances the sequences and AUTO_INCREMENT counters of an installed schema beyond
// the moved rows, and beyond the numbers that the source has given out.
type installedCounters struct {
	Databases
	session   *ddlSession
	report    *report
	tables    tableList
	copies    copyList
	catalog   *sourceCatalog
	sequences *sequenceMover
	// own has the target's sequences.
	own sequenceList
	// paired has the sequences of both sides that have found a counterpart or a column.
	paired map[*sourceSequence]bool
	// unplaced are the source's counters whose columns have none in the target.
	unplaced []SchemaObject
}

var columnDefaults = tableQuery{
	mysql: "SELECT column_name, column_default FROM information_schema.columns WHERE table_schema=? AND table_name=?",
	postgres: `SELECT attname, coalesce(pg_get_expr(adbin, adrelid), pg_get_expr(typdefaultbin, 0))
FROM pg_attribute JOIN pg_type t ON t.oid=atttypid LEFT JOIN pg_attrdef ON attrelid=adrelid AND attnum=adnum
WHERE attrelid=to_regclass($1) AND attnum>0`,
}

var wholeNumber = regexp.MustCompile(`^-?\d+$`)

func (c *installedCounters) move(ctx context.Context) (err error) {
	c.paired = map[*sourceSequence]bool{}
	if err := c.sequences.readSequences(ctx); err != nil {
		return fmt.Errorf("cannot read the source's sequences: %w", err)
	}
	c.own, err = c.Target.sequences(ctx, c.tables.targetSchemas(c.session.home))
	if err != nil {
		return fmt.Errorf("cannot read the target's sequences: %w", err)
	}
	if err := c.copies.each(ctx, c.moveTable); err != nil {
		return err
	}
	c.moveNamesakes(ctx)
	c.listUnpaired()
	return nil
}

func (c *installedCounters) moveTable(ctx context.Context, t *cutoverTable) error {
	defaults, err := c.Target.askCatalog(ctx, columnDefaults, t.Schema, t.Name)
	for _, d := range t.Definition.Columns {
		from, to := t.source.find(d.Name), t.target.find(d.Name)
		if from == nil {
			continue
		}
		source := cmp.Or(c.sequences.list.usedBy(d.Default), c.sequences.list.named(from.sequence))
		c.paired[source] = true
		at := slices.IndexFunc(defaults, func(v []string) bool { return to != nil && v[0] == to.name })
		if at < 0 {
			continue
		}
		counts := d.AutoIncrement || source != nil
		own := cmp.Or(c.own.usedBy(defaults[at][1]), c.own.named(to.sequence))
		if own == nil && counts { // the application or a trigger may call the sequence
			own = c.own.find(t.Schema, t.Name+"_"+to.name+"_seq", t.Name+"_seq", cmp.Or(source, &sourceSequence{}).name)
		}
		switch o, automatic := t.object("counter", d.Name), strings.Contains(to.extra, "auto_increment"); {
		case automatic && counts:
			c.report.note(o, c.sequences.moveMySQLCounter(ctx, t, source))
		case own != nil:
			c.paired[own] = true
			c.report.note(o, c.advance(ctx, t, d, source, c.Target.identifier(own.schema, own.name)))
		case counts:
			c.unplaced = append(c.unplaced, o)
		}
	}
	return err
}

// advance moves a sequence of the target beyond a column's values and counter. source may be nil.
func (c *installedCounters) advance(ctx context.Context, t *cutoverTable, d connectors.ColumnDefinition,
	source *sourceSequence, sequence string,
) error {
	column := c.Target.identifier(t.target.find(d.Name).name)
	ends, err := c.Target.texts(ctx, "SELECT min("+column+"), max("+column+") FROM "+t.quoted) // a sequence may descend
	for _, value := range slices.Concat(ends...) {
		if err == nil && wholeNumber.MatchString(value) {
			err = c.sequences.advanceSequence(ctx, sequence, value, true)
		}
	}
	switch {
	case err != nil:
		return err
	case source != nil:
		return c.sequences.copyPosition(ctx, source, sequence)
	case !d.AutoIncrement || c.Source.Postgres:
		return nil
	}
	next, err := c.sequences.nextAutoIncrement(ctx, t)
	if err != nil {
		return err
	}
	return c.sequences.advanceSequence(ctx, sequence, next, false)
}

// moveNamesakes moves the positions of the sequences that no column of the source uses.
func (c *installedCounters) moveNamesakes(ctx context.Context) {
	for _, s := range c.sequences.list {
		if c.paired[s] || len(c.catalog.places[s.schema]) == 0 || s.owner != "" && c.copies.find(s.owner) == nil {
			continue
		}
		o := SchemaObject{Kind: "sequence", Name: s.schema + "." + s.name}
		if own := c.own.find(c.catalog.places[s.schema][0], s.name); own != nil {
			c.paired[own] = true
			c.report.note(o, c.sequences.copyPosition(ctx, s, c.Target.identifier(own.schema, own.name)))
		} else if value, used, err := c.sequences.sequencePosition(ctx, s); err != nil {
			c.report.note(o, err)
		} else if used || value != 1 {
			c.report.leave(o, fmt.Sprintf("the installed schema has none of this name; set its counterpart beyond %d", value))
		}
	}
}

// listUnpaired lists the counters without a counterpart. If both sides have some, they may belong
// together, and the application's first insert would collide.
func (c *installedCounters) listUnpaired() {
	var spare []string
	schemas := c.tables.targetSchemas(c.session.home)
	for _, s := range c.own {
		if name := s.schema + "." + s.name; !c.paired[s] && s.owner == "" && slices.Contains(schemas, s.schema) {
			spare = append(spare, name)
			c.report.remark(SchemaObject{Kind: "added sequence", Name: name}, "it has no counterpart, and keeps its position")
		}
	}
	for _, o := range c.unplaced {
		if reason := "the installed column has no counter"; len(spare) == 0 {
			c.report.remark(o, reason)
		} else {
			c.report.leave(o, reason+"; if its numbers come from "+strings.Join(spare, " or ")+", advance that sequence")
		}
	}
}
