package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// In the shape history, a change closes the current version of its key unless the values are equal, and then opens a
// version unless one is current. So a reload adds nothing for an unchanged row. A version lasts at least 1 µs, which
// keeps the versions of a key in order when the source's times are equal.

// versionsAtOnce is the number of changes that the sink sends together.
const versionsAtOnce = 500

// takeVersion adds a change. Its key is the row whose version has the values that a partial row lacks.
func (s *streamReader) takeVersion(ctx context.Context, p *pending, c *record.ChangeEvent, index int, moved bool) error {
	p.versions = true
	before := c.After
	if moved || c.Op == record.OpDelete {
		keys, err := p.t.deletes(c.Table)
		if err != nil {
			return err
		}
		if lacks := absent(keys, c.Before); lacks != "" {
			return lacksColumn(lacks)
		}
		before = c.Before
		if p.changes = append(p.changes, change{table: c.Table, shape: keys, key: before, index: index}); !moved {
			return nil
		}
	}
	fitted, err := s.schema.fitRow(ctx, p.t, c.Table, c.After)
	if err != nil {
		return err
	}
	p.changes = append(p.changes, change{
		table: c.Table, shape: fitted, row: c.After, key: before, index: index,
		fresh: c.Op != record.OpUpdate && absent(fitted, c.After) == "",
	})
	return nil
}

func (s *streamWriter) writeVersions(ctx context.Context, p *pending) (guilty []error, err error) {
	for list := range slices.Chunk(p.changes, versionsAtOnce) {
		first, err := s.firstVersions(ctx, p.t, list)
		switch {
		case err != nil:
		case first:
			guilty, err = s.writer.write(ctx, s.txn.tx, &pending{t: p.t, changes: list})
		default:
			guilty, err = s.writeEachVersion(ctx, p.t, list)
		}
		if err != nil || len(guilty) > 0 {
			return guilty, err
		}
	}
	return nil, nil
}

// sourceFields returns the fields without those of the shape.
func sourceFields(fields []field) []field {
	return slices.DeleteFunc(slices.Clone(fields), func(f field) bool {
		return f.to.name == tables.ValidFrom || f.to.name == tables.ValidTo
	})
}

// firstVersions reports whether each change is the first version of its key, so that a plain insert is enough.
func (s *streamWriter) firstVersions(ctx context.Context, tgt *target, list []change) (bool, error) {
	keys, seen := sourceFields(list[0].shape.keys), map[string]bool{}
	var tuples [][]string
	for _, c := range list {
		if !c.fresh || c.shape != list[0].shape || seen[keyOf(keys, c.row)] {
			return false, nil
		}
		seen[keyOf(keys, c.row)] = true
		tuple, err := s.sql.valuesOrColumns(keys, c.row)
		if err != nil {
			return false, nil //nolint:nilerr // writeEachVersion blames the record
		}
		tuples = append(tuples, tuple)
	}
	rows, err := s.txn.query(ctx, tgt.name, "SELECT '' FROM "+s.dialect.quote(tgt.name)+" WHERE "+
		s.sql.among(columnsOf(keys), tuples)+" LIMIT 1")
	return len(rows) == 0, err
}

// writeEachVersion stops at the first record that the server refuses.
func (s *streamWriter) writeEachVersion(ctx context.Context, tgt *target, list []change) ([]error, error) {
	var statements []string
	for _, c := range list {
		more, err := s.versionSQL(tgt, c)
		if err != nil {
			return []error{&connectors.RecordError{Index: c.index, Err: fmt.Errorf("write to %s: %w", tgt.name, err)}}, nil
		}
		statements = append(statements, more...)
	}
	var cause error
	undone, err := s.txn.attempt(ctx, func() (bool, error) {
		if cause = s.txn.execAll(ctx, tgt.name, statements); s.db.judge(cause) == refused {
			return false, nil
		}
		return true, cause
	})
	switch {
	case err != nil || !undone:
		return nil, err
	case len(list) == 1:
		return []error{&connectors.RecordError{Index: list[0].index, Err: cause}}, nil
	}
	if guilty, err := s.writeEachVersion(ctx, tgt, list[:len(list)/2]); err != nil || len(guilty) > 0 {
		return guilty, err
	}
	return s.writeEachVersion(ctx, tgt, list[len(list)/2:])
}

// versionSQL returns the statements for one change.
func (s *streamWriter) versionSQL(tgt *target, c change) ([]string, error) {
	keys, fields, at := sourceFields(c.shape.keys), sourceFields(c.shape.fields), c.key[len(c.key)-2].Int()
	before, err := s.sql.hasKey(keys, c.key)
	if err != nil || c.row == nil {
		return []string{s.sql.closeVersions(tgt.name, before, at)}, err
	}
	present := slices.DeleteFunc(slices.Clone(fields), func(f field) bool { return isAbsent(c.row[f.at]) })
	key, errKey := s.sql.hasKey(keys, c.row)
	equal, errEqual := s.sql.hasValues(present, c.row)
	values, err := s.sql.valuesOrColumns(fields, c.row)
	if err := errors.Join(errKey, errEqual, err); err != nil {
		return nil, err
	}
	table, now, end := s.dialect.quote(tgt.name), s.sql.timeLiteral(at), s.sql.timeLiteral(tables.EndOfTime)
	from := fmt.Sprintf("(SELECT GREATEST(%[1]s, COALESCE(MAX(%[2]s), %[1]s)) millrace_since "+
		"FROM %[3]s WHERE %[4]s) latest", now, tables.ValidTo, table, key)
	if len(present) < len(fields) {
		from += fmt.Sprintf(", (SELECT * FROM %s WHERE %s ORDER BY %s DESC LIMIT 1) former", table, before, tables.ValidTo)
	}
	return []string{
		s.sql.closeVersions(tgt.name, key+" AND ("+equal+") IS NOT TRUE", at),
		s.sql.insertInto(tgt.name, append(columnsOf(fields), tables.ValidFrom, tables.ValidTo)) + " SELECT " +
			strings.Join(values, ",") + ", millrace_since, " + end + " FROM " + from + " WHERE millrace_since<" + end,
	}, nil
}
