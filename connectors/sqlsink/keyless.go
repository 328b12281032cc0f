package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// A table without a key is a multiset of rows. An update is a delete and an insert, and a delete removes one equal row.

const (
	// scansMax is the largest number of deletes that each search the table. More deletes share a scan.
	scansMax = 8
	// scanRows bounds the deletes that share a scan.
	scanRows = 20_000
)

func (s *stream) takeKeyless(ctx context.Context, p *pending, c *record.ChangeEvent, index int) error {
	if !s.following.Keyless {
		if err := s.needsKey(c); err != nil {
			return tables.OfTable(p.t.name, err)
		}
	}
	if c.Op == record.OpUpdate && c.Before == nil {
		return lacksColumn(c.Table.Columns[0].Name)
	}
	p.keyless = true
	for i, row := range []record.Row{c.Before, c.After} {
		if row == nil {
			continue
		}
		fitted, err := s.fitRow(ctx, p.t, c.Table, row)
		if err != nil {
			return err
		}
		if lacks := absent(fitted, row); lacks != "" {
			return lacksColumn(lacks)
		}
		one := change{table: c.Table, shape: fitted, row: row, key: row, index: index, fresh: true}
		if i == 0 {
			one.row, p.deletes = nil, true
		}
		p.changes = append(p.changes, one)
	}
	return nil
}

// cancelOut returns the deletes and the inserts, without the rows that the list both inserts and deletes.
func cancelOut(list []change) (deletes, inserts []change) {
	inserted, gone := map[string][]int{}, make([]bool, len(list))
	for i, c := range list {
		values := keyOf(c.shape.fields, c.key)
		switch equal := inserted[values]; {
		case c.row != nil:
			inserted[values] = append(equal, i)
		case len(equal) > 0:
			gone[equal[0]], inserted[values] = true, equal[1:]
		default:
			deletes = append(deletes, c)
		}
	}
	for i, c := range list {
		if c.row != nil && !gone[i] {
			inserts = append(inserts, c)
		}
	}
	return deletes, inserts
}

func (s *stream) writeKeyless(ctx context.Context, p *pending) (guilty []error, err error) {
	if !p.deletes {
		return s.write(ctx, s.tx, p)
	}
	deletes, inserts := cancelOut(p.changes)
	for len(deletes) > 0 {
		n := 1
		for len(deletes) > scansMax && n < min(len(deletes), scanRows) && deletes[n].joins(deletes[0]) {
			n++
		}
		remove := s.deleteByHash
		if n == 1 {
			remove = s.deleteOne
		} else if s.postgres() {
			remove = s.deleteByText
		}
		found, err := remove(ctx, p.t, deletes[:n])
		if bad, ok := errors.AsType[*valueError](err); ok {
			return []error{&connectors.RecordError{Index: deletes[bad.row].index, Err: bad}}, nil
		}
		if err != nil {
			return nil, err
		}
		if deletes = deletes[n:]; found < int64(n) {
			s.missRows(p)
		}
	}
	return s.write(ctx, s.tx, &pending{t: p.t, changes: inserts})
}

func (s *stream) deleteOne(ctx context.Context, tgt *target, list []change) (int64, error) {
	equal, err := s.hasValues(list[0].shape.fields, list[0].key)
	if err != nil {
		return 0, err
	}
	from := " FROM " + s.dialect.quote(tgt.name) + " WHERE "
	if s.postgres() {
		return s.exec(ctx, tgt.name, "DELETE"+from+"(tableoid, ctid) IN (SELECT tableoid, ctid"+from+equal+" LIMIT 1)")
	}
	return s.exec(ctx, tgt.name, "DELETE"+from+equal+" LIMIT 1")
}

// deleteByText copies the rows into a temporary table of PostgreSQL, and compares the rows of both as text.
func (s *stream) deleteByText(ctx context.Context, tgt *target, list []change) (int64, error) {
	tx, shape := s.tx.(*pgTransaction), list[0].shape
	stage, err := tx.stage(ctx, tgt, shape)
	if err != nil {
		return 0, s.failure("delete from "+tgt.name, err)
	}
	statement := fmt.Sprintf(`DELETE FROM %[1]s WHERE (tableoid, ctid) IN (SELECT part, place FROM (
		SELECT t.tableoid part, t.ctid place, s.n, row_number() OVER (PARTITION BY s.whole) nth FROM %[1]s t
		JOIN (SELECT %[3]s whole, count(*) n FROM %[2]s t GROUP BY 1) s ON %[3]s = s.whole) found WHERE nth <= n)`,
		s.dialect.quote(tgt.name), stage, "ROW("+names(s.dialect.column, shape.fields, ",", "t.%s")+")::text")
	n, err := tx.write(ctx, tgt, stage, statement, work{shape: shape, list: list, deletes: true})
	tx.full[stage] = true
	if bad, ok := errors.AsType[valueErrors](err); ok {
		return 0, bad[0]
	}
	return n, s.failed("delete from "+tgt.name, err)
}

// deleteByHash deletes rows of MySQL, which has no row IDs. One statement deletes the rows of which no equal one stays.
func (s *stream) deleteByHash(ctx context.Context, tgt *target, list []change) (found int64, err error) {
	var values []string
	for _, f := range list[0].shape.fields {
		value := s.dialect.column(f.to.name)
		if f.to.kind == "float" {
			value += "+0e0" // a float prints with only six digits
		}
		values = append(values, "COALESCE(SHA2(CAST("+value+" AS BINARY),256),'-')")
	}
	hash, from := "SHA2(CONCAT("+strings.Join(values, ",")+"),256)", " FROM "+s.dialect.quote(tgt.name)+" WHERE "
	wanted, err := s.countHashes(ctx, tgt, list, hash)
	if err != nil {
		return 0, err
	}
	all := func() string { return hash + " IN ('" + strings.Join(slices.Sorted(maps.Keys(wanted)), "','") + "')" }
	repeated, err := s.query(ctx, tgt.name, "SELECT "+hash+", COUNT(*)"+from+all()+" GROUP BY 1 HAVING COUNT(*)>1")
	if err != nil {
		return 0, err
	}
	for _, row := range repeated {
		if limit := strconv.Itoa(wanted[row[0]]); limit != row[1] {
			n, err := s.exec(ctx, tgt.name, "DELETE"+from+hash+"='"+row[0]+"' LIMIT "+limit)
			if err != nil {
				return 0, err
			}
			found += n
			delete(wanted, row[0])
		}
	}
	n, err := s.exec(ctx, tgt.name, "DELETE"+from+all())
	return found + n, err
}

// countHashes lets MySQL hash the deleted rows in a temporary table, where they have the target's types.
func (s *stream) countHashes(ctx context.Context, tgt *target, list []change, hash string) (map[string]int, error) {
	const stage = "millrace_stage"
	shape := list[0].shape
	err := s.execAll(ctx, tgt.name, []string{
		"DROP TEMPORARY TABLE IF EXISTS " + stage, "CREATE TEMPORARY TABLE " + stage + " ENGINE=InnoDB SELECT " +
			s.columnList(columnsOf(shape.fields)) + " FROM " + s.dialect.quote(tgt.name) + " LIMIT 0",
	})
	if err != nil {
		return nil, err
	}
	rows := slices.Clone(list)
	for i := range rows {
		rows[i].row = rows[i].key
	}
	for part := range slices.Chunk(rows, s.size) {
		guilty, err := s.apply(ctx, s.tx, &target{name: stage}, doInsert, part)
		if err != nil {
			return nil, err
		}
		if len(guilty) > 0 { // the target cannot have these rows either
			s.missRows(s.pending[tgt.name])
		}
	}
	hashes, err := s.query(ctx, tgt.name, "SELECT "+hash+" FROM "+stage)
	counts := map[string]int{}
	for _, row := range hashes {
		counts[row[0]]++
	}
	return counts, err
}
