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
	"github.com/millrace/millrace/connectors/sqlsink/internal/schedule"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// In the shape history, a change closes the current version of its key unless the values are equal, and then opens a
// version unless one is current. So a reload adds nothing for an unchanged row. A version lasts at least 1 µs, which
// keeps the versions of a key in order when the source's times are equal.

// versionsAtOnce is the number of changes that the sink sends together.
const versionsAtOnce = 500

// takeVersion adds a change. Its key is the row whose version has the values that a partial row lacks.
func (s *streamReader) takeVersion(
	ctx context.Context, p *pending, c *record.ChangeEvent, index int, moved bool,
) error {
	p.versions = true
	before := c.After
	if moved || c.Op == record.OpDelete {
		keys, err := p.t.Deletes(c.Table)
		if err != nil {
			return err
		}
		if lacks := absent(keys, c.Before); lacks != "" {
			return lacksColumn(lacks)
		}
		before = c.Before
		if p.changes = append(p.changes, sqldb.Change{Table: c.Table, Shape: keys, Key: before, Index: index}); !moved {
			return nil
		}
	}
	fitted, err := s.schema.fitRow(ctx, p.t, c.Table, c.After)
	if err != nil {
		return err
	}
	p.changes = append(p.changes, sqldb.Change{
		Table: c.Table, Shape: fitted, Row: c.After, Key: before, Index: index,
		Fresh: c.Op != record.OpUpdate && absent(fitted, c.After) == "",
	})
	return nil
}

// previousVersions returns for each change the index of its key's previous one, or schedule.NoChange.
func previousVersions(changes []sqldb.Change) []int {
	previous, last := make([]int, len(changes)), map[string]int{}
	for i, c := range changes {
		row := c.Row
		if row == nil {
			row = c.Key
		}
		key := keyOf(sourceFields(c.Shape.Keys), row)
		at, ok := last[key]
		if !ok {
			at = schedule.NoChange
		}
		previous[i], last[key] = at, i
	}
	return previous
}

// dependsOnOtherKeys reports whether a change may affect or read the versions of a key that is spelled
// otherwise. No lock would reveal that, because the versions of a key are different rows.
func dependsOnOtherKeys(c sqldb.Change) bool {
	keys := sourceFields(c.Shape.Keys)
	readsFormerKey := c.Row != nil && !sameKey(keys, c.Key, c.Row) && slices.ContainsFunc(c.Row, isAbsent)
	return readsFormerKey || slices.ContainsFunc(keys, mayFold)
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
func sourceFields(fields []sqldb.Field) []sqldb.Field {
	return slices.DeleteFunc(slices.Clone(fields), func(f sqldb.Field) bool {
		return f.To.Name == tables.ValidFrom || f.To.Name == tables.ValidTo
	})
}

// firstVersions reports whether each change is the first version of its key, so that a plain insert is enough.
func (s *streamWriter) firstVersions(ctx context.Context, tgt *sqldb.Table, list []sqldb.Change) (bool, error) {
	keys, seen := sourceFields(list[0].Shape.Keys), map[string]bool{}
	var tuples [][]string
	for _, c := range list {
		if !c.Fresh || c.Shape != list[0].Shape || seen[keyOf(keys, c.Row)] {
			return false, nil
		}
		seen[keyOf(keys, c.Row)] = true
		tuple, err := s.sql.valuesOrColumns(keys, c.Row)
		if err != nil {
			return false, nil //nolint:nilerr // writeEachVersion blames the record
		}
		tuples = append(tuples, tuple)
	}
	rows, err := s.txn.query(ctx, tgt.Name, "SELECT '' FROM "+s.dialect.Quote(tgt.Name)+" WHERE "+
		s.sql.among(sqldb.ColumnsOf(keys), tuples)+" LIMIT 1")
	return len(rows) == 0, err
}

// writeEachVersion stops at the first record that the server refuses.
func (s *streamWriter) writeEachVersion(ctx context.Context, tgt *sqldb.Table, list []sqldb.Change) ([]error, error) {
	var statements []string
	for _, c := range list {
		more, err := s.versionSQL(tgt, c)
		if err != nil {
			return []error{&connectors.RecordError{Index: c.Index, Err: fmt.Errorf("write to %s: %w", tgt.Name, err)}}, nil
		}
		statements = append(statements, more...)
	}
	var cause error
	undone, err := s.txn.attempt(ctx, func() (bool, error) {
		if cause = s.txn.execAll(ctx, tgt.Name, statements); s.db.Judge(cause) == sqldb.Refused {
			return false, nil
		}
		return true, cause
	})
	switch {
	case err != nil || !undone:
		return nil, err
	case len(list) == 1:
		return []error{&connectors.RecordError{Index: list[0].Index, Err: cause}}, nil
	}
	if guilty, err := s.writeEachVersion(ctx, tgt, list[:len(list)/2]); err != nil || len(guilty) > 0 {
		return guilty, err
	}
	return s.writeEachVersion(ctx, tgt, list[len(list)/2:])
}

// versionSQL returns the statements for one change.
func (s *streamWriter) versionSQL(tgt *sqldb.Table, c sqldb.Change) ([]string, error) {
	keys, fields, at := sourceFields(c.Shape.Keys), sourceFields(c.Shape.Fields), c.Key[len(c.Key)-2].Int()
	before, err := s.sql.hasKey(keys, c.Key)
	if err != nil || c.Row == nil {
		return []string{s.sql.closeVersions(tgt.Name, before, at)}, err
	}
	present := slices.DeleteFunc(slices.Clone(fields), func(f sqldb.Field) bool { return isAbsent(c.Row[f.At]) })
	key, errKey := s.sql.hasKey(keys, c.Row)
	equal, errEqual := s.sql.hasValues(present, c.Row)
	values, err := s.sql.valuesOrColumns(fields, c.Row)
	if err := errors.Join(errKey, errEqual, err); err != nil {
		return nil, err
	}
	table, now, end := s.dialect.Quote(tgt.Name), s.sql.timeLiteral(at), s.sql.timeLiteral(tables.EndOfTime)
	from := fmt.Sprintf("(SELECT GREATEST(%[1]s, COALESCE(MAX(%[2]s), %[1]s)) millrace_since "+
		"FROM %[3]s WHERE %[4]s) latest", now, tables.ValidTo, table, key)
	if len(present) < len(fields) {
		from += fmt.Sprintf(", (SELECT * FROM %s WHERE %s ORDER BY %s DESC LIMIT 1) former", table, before, tables.ValidTo)
	}
	return []string{
		s.sql.closeVersions(tgt.Name, key+" AND ("+equal+") IS NOT TRUE", at),
		s.sql.insertInto(tgt.Name, append(sqldb.ColumnsOf(fields), tables.ValidFrom, tables.ValidTo)) + " SELECT " +
			strings.Join(values, ",") + ", millrace_since, " + end + " FROM " + from + " WHERE millrace_since<" + end,
	}, nil
}
