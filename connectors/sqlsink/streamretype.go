package sqlsink

import (
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// retypeColumns gives columns the types that they have at the source now.
func (s *stream) retypeColumns(ctx context.Context, d *description, _ *target) error {
	c := d.copy
	for ; len(c.Todo.Retype) > 0; c.Todo.Retype = c.Todo.Retype[1:] {
		name := c.Todo.Retype[0]
		at := columnAt(d.table, name)
		if at < 0 {
			continue
		}
		err := s.retype(ctx, c.Target, name, d.table, at)
		if s.inconvertible(err) {
			err = s.replaceColumn(ctx, c, name)
		}
		if err == nil && c.Reload != nil && c.Reload.Method != direct {
			if err = s.retype(ctx, s.sideTable(c), c.sideColumn(name), d.table, at); s.inconvertible(err) {
				s.differ(c, "the type of column "+name+" has changed during a reload")
				err = s.forgetLoad(ctx, c)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// inconvertible reports whether the server cannot convert a column's values.
func (s *stream) inconvertible(err error) bool {
	return err != nil && (s.db.judge(err) == refused || hasCode(err, "42804", "42704") || hasNumber(err, 4078))
}

// retype gives a column of a table the type of src.Columns[at].
func (s *stream) retype(ctx context.Context, table, name string, src *record.Table, at int) error {
	tgt, err := s.presentTarget(ctx, table)
	if err != nil {
		return err
	}
	to, inKey := tgt.column(name), slices.Contains(src.Key, at)
	typ, err := s.dialect.typeOf(&src.Columns[at], inKey)
	if err != nil || to == nil || to.generated {
		return err
	}
	if s.following.Shape != tables.Mirror { // past values must not be rounded or cut
		if _, narrower := wider(s.dialect.ladder(), typ, to.text); narrower {
			return nil
		}
	}
	if to.text == "interval" && tables.ParseType(src.Columns[at].Type).Base == "time" {
		return nil // the column has a TIME of MySQL that is no time of day
	}
	convert := s.convertMySQL
	if s.postgres() {
		convert = s.convertPostgres
	}
	err = convert(ctx, table, to, typ)
	if tight := s.dialect.tight(typ, inKey, keyTexts(src)); s.db.unfit(err) != "" && tight != typ {
		return convert(ctx, table, to, tight)
	}
	if hasNumber(err, 1118) && fillsRow(typ) && !inKey {
		return convert(ctx, table, to, "text")
	}
	return err
}

func (s *stream) convertPostgres(ctx context.Context, table string, c *column, typ string) error {
	name := s.dialect.column(c.name)
	change, value := "ALTER "+name+" TYPE "+typ, name+"::text"
	switch {
	case c.kind == "bit" && strings.HasPrefix(typ, "bit("): // MySQL keeps the number
		value = name + "::bigint"
	case c.text == "bytea" && typ != "bytea":
		value = "convert_from(" + name + ", 'UTF8')"
	case c.text != "bytea" && typ == "bytea":
		value = "convert_to(" + value + ", 'UTF8')"
	default:
		if err := s.alterTable(ctx, table, change); !hasCode(err, "42804") { // there is no automatic cast
			return err
		}
	}
	return s.alterTable(ctx, table, "ALTER "+name+" DROP DEFAULT, "+change+" USING "+value+"::"+typ)
}

func (s *stream) convertMySQL(ctx context.Context, table string, c *column, typ string) error {
	attributes, want := " NULL", tables.ParseType(typ)
	if want.Base == "enum" && slices.Contains(c.typ.Members, "") && !slices.Contains(want.Members, "") {
		typ = withEmptyMember(typ) // rows may have the source's error value
	}
	switch {
	case !c.special && want.Base == c.typ.Base && want.N > c.typ.N:
		attributes = c.attributes
	case c.key:
		attributes = " NOT NULL"
	}
	clauses := "MODIFY " + s.dialect.column(c.name) + " " + typ + attributes
	err := s.alterTable(ctx, table, clauses)
	if !hasNumber(err, 1170, 1071, 1283, 3152) { // an index cannot have the new type
		return err
	}
	indexes, err := s.query(ctx, table, "SELECT DISTINCT CONCAT(index_name) FROM information_schema.statistics WHERE "+
		"table_schema=DATABASE() AND index_name<>'PRIMARY' AND table_name=? AND column_name=?", table, c.name)
	if err != nil {
		return err
	}
	for _, index := range indexes {
		clauses = "DROP INDEX " + s.dialect.column(index[0]) + ", " + clauses
	}
	return s.alterTable(ctx, table, clauses)
}

// replaceColumn makes way for a new, empty column, which the source's reload fills. A mirror drops the old one.
func (s *stream) replaceColumn(ctx context.Context, c *tableCopy, name string) error {
	tgt, err := s.presentTarget(ctx, c.Target)
	if err != nil {
		return err
	}
	move := tables.Move{From: tgt.spelling(name), To: tables.FreeAsideName(name, tgt.names)}
	s.differ(c, "the target cannot convert the values of column "+name)
	if s.following.Shape == tables.Mirror {
		c.Todo.Drop = append(c.Todo.Drop, move.To)
	} else {
		c.Todo.Relax = append(c.Todo.Relax, move.To)
	}
	c.Todo.DropKey = c.Todo.DropKey || slices.Contains(c.Layout.Key, name)
	return s.alterTable(ctx, c.Target, s.renameClauses(c.Target, []tables.Move{move}))
}
