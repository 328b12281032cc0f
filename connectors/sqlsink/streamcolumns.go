package sqlsink

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// columnWork is the DDL that a copy still needs after its columns have their new names. Each step can be repeated.
type columnWork struct {
	Retype []string `json:"retype,omitempty"`
	// Relax are columns that must accept rows without a value.
	Relax []string `json:"relax,omitempty"`
	Drop  []string `json:"drop,omitempty"`
	// AddKey stays set until the end of a reload if the present rows do not fit the new key.
	DropKey bool `json:"drop_key,omitempty"`
	AddKey  bool `json:"add_key,omitempty"`
}

// renaming is the journal of a statement that renames columns. A second run would undo a swap. The statement has run
// if the table's columns are no longer Before, in that order.
type renaming struct {
	Before []string      `json:"before"`
	Layout tables.Layout `json:"layout"`
	Todo   columnWork    `json:"todo"`
}

// changeCopy gives an existing target the described columns and key.
func (s *stream) changeCopy(ctx context.Context, d *description, tgt *target) (err error) {
	c := d.copy
	if len(c.Layout.Columns) == 0 {
		if err := s.adopt(ctx, c); err != nil {
			return err
		}
	}
	if c.Hazards, err = s.hazards(ctx, tgt, d.Name, d.Definition); err != nil {
		return err
	}
	s.noteLostColumns(d, tgt)
	if d.Approximate { // the sample lacks the columns that a step adds
		for _, old := range c.Layout.Columns {
			if old.ID == 0 && !d.layout.Has(old.Name) {
				d.layout.Columns = append(d.layout.Columns, old)
			}
		}
	}
	steps := []func(context.Context, *description, *target) error{
		s.recoverRenaming, s.renameColumns, s.dropKey, s.retypeColumns, s.dropKey, s.addColumns, s.relaxColumns,
		s.dropColumns, s.changeKey,
	}
	if len(s.others(c)) > 0 {
		steps = append(steps[:0], s.changeShardKey, s.addShardColumns, s.fillShardColumns, s.relaxColumns, s.dropColumns)
	}
	for _, step := range steps {
		if tgt, err = s.presentTarget(ctx, c.Target); err != nil {
			return err
		}
		if err := step(ctx, d, tgt); err != nil {
			return err
		}
	}
	return nil
}

func (s *stream) recoverRenaming(ctx context.Context, d *description, tgt *target) error {
	c := d.copy
	if c.Renaming == nil {
		return nil
	}
	if err := s.lockDDL(ctx); err != nil {
		return err
	}
	if err := s.columns(ctx, tgt); err != nil {
		return err
	}
	if !slices.Equal(tgt.names, c.Renaming.Before) {
		c.Layout, c.Todo = c.Renaming.Layout, c.Renaming.Todo
	}
	c.Renaming = nil
	return nil
}

// renameColumns plans all changes of the columns, and applies the renames.
func (s *stream) renameColumns(ctx context.Context, d *description, tgt *target) error {
	c, f := d.copy, s.following
	f.Retype, f.Drop = f.Retype && !d.Approximate, f.Drop && !d.Approximate
	changes := tables.PlanColumns(c.Layout, d.layout, tgt.names, !s.postgres(), f)
	if len(changes.Unfilled) > 0 {
		s.differ(c, "the sink lacks "+tables.RenameEnabled+"=true for column "+changes.Unfilled[0])
	}
	// Drops come last, because MySQL cannot drop a table's last column or a part of its key.
	moves := changes.Rename
	for _, name := range changes.Drop {
		if columnAt(d.table, name) >= 0 {
			moves = append(moves, tables.Move{From: name, To: tables.FreeAsideName(name, tgt.names)})
		}
	}
	todo := columnWork{
		Retype:  append(afterMoves(c.Todo.Retype, moves), changes.Retype...),
		Relax:   afterMoves(slices.Concat(c.Todo.Relax, changes.Keep), moves),
		Drop:    afterMoves(slices.Concat(c.Todo.Drop, changes.Drop), moves),
		DropKey: c.Todo.DropKey || changes.Rekey && s.following.Retype, AddKey: c.Todo.AddKey,
	}
	if len(moves) > 0 {
		c.Renaming = &renaming{Before: tgt.names, Layout: changes.Layout, Todo: todo}
		err := s.alterTable(ctx, c.Target, s.renameClauses(c.Target, moves))
		if c.Renaming = nil; err != nil && !s.postgres() && isLasting(ctx, err) {
			err = errors.Join(err, s.checkpoint(ctx)) // the user's fix may change the columns
		}
		if err != nil {
			return err
		}
	}
	c.Layout, c.Todo = changes.Layout, todo
	if len(moves) > 0 && !s.postgres() {
		return s.checkpoint(ctx) // added columns could restore the journal's list
	}
	return nil
}

func afterMoves(names []string, moves []tables.Move) (out []string) {
	for _, name := range names {
		if at := slices.IndexFunc(moves, func(m tables.Move) bool { return m.From == name }); at >= 0 {
			name = moves[at].To
		}
		out = append(out, name)
	}
	return out
}

// renameClauses completes ALTER TABLE. MySQL renames simultaneously, and PostgreSQL one column with each statement.
func (s *stream) renameClauses(table string, moves []tables.Move) string {
	between := ", "
	if s.postgres() {
		moves, between = tables.InOrder(moves), "; ALTER TABLE "+s.dialect.quote(table)+" "
	}
	var clauses []string
	for _, m := range moves {
		clauses = append(clauses, "RENAME COLUMN "+s.dialect.column(m.From)+" TO "+s.dialect.column(m.To))
	}
	return strings.Join(clauses, between)
}

// dropKey drops a primary key that the source no longer has.
func (s *stream) dropKey(ctx context.Context, d *description, tgt *target) error {
	c := d.copy
	if s.following.Retype && !c.Todo.DropKey && !c.Todo.AddKey { // an adopted table can have any key
		keys, err := tgt.keysOf(d.table)
		if err == nil {
			err = s.checkKey(ctx, tgt, keys)
		}
		if _, server := errors.AsType[*serverError](err); server {
			return err
		}
		c.Todo.DropKey = err != nil
	}
	if !c.Todo.DropKey {
		return nil
	}
	if c.Reload != nil && c.Reload.Method != direct {
		s.differ(c, "its key has changed during a reload")
		if err := s.forgetLoad(ctx, c); err != nil {
			return err
		}
	}
	if len(tgt.key) > 0 {
		clauses, err := s.dropKeyClauses(ctx, tgt)
		if err == nil {
			err = s.alterTable(ctx, tgt.name, clauses)
		}
		if err != nil {
			return err
		}
	}
	c.Todo.DropKey, c.Todo.AddKey = false, d.table.HasKey()
	return nil
}

func (s *stream) dropKeyClauses(ctx context.Context, tgt *target) (string, error) {
	if s.postgres() {
		rows, err := s.query(ctx, tgt.name, "SELECT concat(max(quote_ident(conname))) FROM pg_constraint "+
			"WHERE contype='p' AND conrelid=to_regclass(?)", s.dialect.quote(tgt.name))
		if err != nil {
			return "", err
		}
		return "DROP CONSTRAINT " + rows[0][0], nil
	}
	clauses := []string{"DROP PRIMARY KEY"}
	for _, c := range tgt.read {
		if c.key && c.special && c.kind == "whole" { // AUTO_INCREMENT needs a key
			clauses = append(clauses, "MODIFY "+s.dialect.column(c.name)+" "+c.text+" NOT NULL")
		}
	}
	return strings.Join(clauses, ", "), nil
}

// addColumns adds and widens columns. It checks the key, unless that is still to be added.
func (s *stream) addColumns(ctx context.Context, d *description, tgt *target) error {
	src := d.table
	if d.copy.Todo.AddKey {
		unkeyed := *src
		unkeyed.Key, src = nil, &unkeyed
	}
	_, err := s.fit(ctx, tgt, src)
	return err
}

// hasLost reports whether a missing column had values, and no running reload brings them back.
func (s *stream) hasLost(table, column string) bool {
	created := func(c tables.KnownColumn) bool { return c.Name == column && c.Type != "" }
	return !s.inEvent && slices.ContainsFunc(s.byTarget[table], func(c *tableCopy) bool {
		return c.Reload == nil && slices.ContainsFunc(c.Layout.Columns, created)
	})
}

// awaitsReload reports whether the status names a table as wrong until a reload that has not begun yet.
func (s *stream) awaitsReload(table string) bool {
	return slices.ContainsFunc(s.byTarget[table], func(c *tableCopy) bool {
		return c.Differs != "" && (c.Reload == nil || !c.Reload.Heals)
	})
}

// noteLostColumns reports the columns that a user has dropped, before an event adds them again.
func (s *stream) noteLostColumns(d *description, tgt *target) {
	for _, old := range d.copy.Layout.Columns {
		if d.settled && !s.policy.LeaveOut && old.Type != "" && d.layout.Has(old.Name) && tgt.column(old.Name) == nil {
			s.differ(d.copy, "its column "+old.Name+" was dropped in the target")
		}
	}
}

// relaxColumns lets the columns accept null that the source has dropped, or that accept it there.
func (s *stream) relaxColumns(ctx context.Context, d *description, tgt *target) error {
	var nullable, clauses []string
	for _, c := range d.Definition.Columns {
		if !c.NotNull && s.policy.Evolve {
			nullable = append(nullable, ColumnName(s.postgres(), c.Name))
		}
	}
	for i := range tgt.read {
		c := &tgt.read[i]
		name := s.dialect.column(c.name)
		switch {
		case c.key || c.generated || !notNull(c):
		case !slices.Contains(nullable, c.name) && !slices.Contains(d.copy.Todo.Relax, c.name):
		case s.postgres():
			clauses = append(clauses, "ALTER "+name+" DROP IDENTITY IF EXISTS", "ALTER "+name+" DROP NOT NULL")
		default:
			collation, _, _ := strings.Cut(c.attributes, " NOT NULL")
			clauses = append(clauses, "MODIFY "+name+" "+c.text+collation+" NULL")
		}
	}
	if len(clauses) > 0 {
		if err := s.alterTable(ctx, tgt.name, strings.Join(clauses, ", ")); err != nil {
			return err
		}
	}
	d.copy.Todo.Relax = nil
	return nil
}

func (s *stream) dropColumns(ctx context.Context, d *description, tgt *target) error {
	var clauses []string
	for _, name := range tgt.names {
		if slices.Contains(d.copy.Todo.Drop, name) {
			clauses = append(clauses, "DROP COLUMN "+s.dialect.column(name))
		}
	}
	if len(clauses) > 0 {
		if err := s.alterTable(ctx, tgt.name, strings.Join(clauses, ", ")); err != nil {
			return err
		}
	}
	d.copy.Todo.Drop = nil
	return nil
}

// changeKey adds the new primary key. If the present rows do not fit it, readers keep seeing them until the source's
// reload has ended.
func (s *stream) changeKey(ctx context.Context, d *description, _ *target) error {
	c := d.copy
	if !c.Todo.AddKey || c.Reload != nil && c.Reload.Method == replacing {
		return nil
	}
	const why = "its key has changed"
	switch err := s.addKey(ctx, d); {
	case err == nil || s.db.judge(err) != refused:
		return err
	case s.following.Shape != tables.Mirror:
		return s.restartCopy(ctx, d, why)
	}
	s.differ(c, why)
	return s.createSide(ctx, d, &reload{Method: replacing})
}

func (s *stream) addKey(ctx context.Context, d *description) error {
	tgt, err := s.presentTarget(ctx, d.copy.Target)
	if err != nil {
		return err
	}
	err = s.alterTable(ctx, tgt.name, s.addKeyClauses(tgt, d.table, tgt.keySpelling(d.table)))
	if err != nil && !hasNumber(err, 1068) { // an earlier task has added it
		return err
	}
	d.copy.Todo.AddKey = false
	return nil
}

// addKeyClauses adds the key of src, whose columns have the given names in the altered table, and the types of those in
// tgt. MySQL's long types first become ones that fit an index.
func (s *stream) addKeyClauses(tgt *target, src *record.Table, columns []string) string {
	var clauses []string
	for i, at := range src.Key {
		from := &src.Columns[at]
		typ, err := s.dialect.typeOf(from, true)
		to := tgt.column(from.Name)
		if err != nil || to == nil || s.postgres() || to.kind != "text" && to.kind != "bytes" {
			continue
		}
		if to.typ.N == 0 || to.typ.N > tables.ParseType(typ).N && !to.key {
			clauses = append(clauses, "MODIFY "+s.dialect.column(columns[i])+" "+typ)
		}
	}
	return strings.Join(append(clauses, "ADD PRIMARY KEY ("+s.columnList(columns)+")"), ", ")
}

// column returns the column with a name, in another case if need be. It returns nil if there is none.
func (tgt *target) column(name string) *column {
	at := slices.Index(tgt.names, name)
	if at < 0 {
		at = slices.IndexFunc(tgt.names, func(o string) bool { return strings.EqualFold(o, name) })
	}
	if at < 0 {
		return nil
	}
	return &tgt.read[at]
}

// spelling returns a column's name as the table has it.
func (tgt *target) spelling(name string) string {
	if c := tgt.column(name); c != nil {
		return c.name
	}
	return name
}

// keySpelling returns the table's names for the key columns of src.
func (tgt *target) keySpelling(src *record.Table) (names []string) {
	for _, at := range src.Key {
		names = append(names, tgt.spelling(src.Columns[at].Name))
	}
	return names
}

// columnAt is target.column for a source's table. It returns an index, or -1.
func columnAt(src *record.Table, name string) int {
	if at := slices.IndexFunc(src.Columns, func(c record.Column) bool { return c.Name == name }); at >= 0 {
		return at
	}
	return slices.IndexFunc(src.Columns, func(c record.Column) bool { return strings.EqualFold(c.Name, name) })
}
