package sqlsink

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

var _ follow.Archive = (*streamTarget)(nil)

// keysPerStatement bounds the keys in one statement on saved rows.
const keysPerStatement = 250

// keyList has the distinct keys of a follow.Keys as SQL.
type keyList struct {
	columns []string
	tuples  [][]string
	// rows has, for each tuple, its indexes in the follow.Keys.
	rows [][]int
}

// listKeys leaves out the keys that the copy cannot store, because it has no such rows.
func (t *streamTarget) listKeys(ctx context.Context, tgt *sqldb.Table, keys follow.Keys) (list keyList, _ error) {
	src, err := t.storedTable(tgt.Name, keys)
	if err != nil {
		return list, err
	}
	shape, err := tgt.Deletes(src)
	if err != nil {
		return list, err
	}
	list.columns = sqldb.ColumnsOf(shape.Keys)
	places := map[string]int{}
	for i, row := range keys.Rows {
		change := record.ChangeEvent{Table: src, Op: record.OpDelete, Before: row}
		if err := t.replacer.replaceValues(ctx, tgt, shape, &change); err != nil {
			return list, err
		}
		id := keyOf(shape.Keys, change.Before)
		if place, isRepeated := places[id]; isRepeated {
			list.rows[place] = append(list.rows[place], i)
		} else if tuple, err := t.sql.tuple(shape.Keys, change.Before); err == nil {
			places[id] = len(list.tuples)
			list.tuples, list.rows = append(list.tuples, tuple), append(list.rows, []int{i})
		}
	}
	return list, nil
}

// storedTable returns the table of some keys as their copy stores it.
func (t *streamTarget) storedTable(copyName string, keys follow.Keys) (*record.Table, error) {
	shard := columnAt(keys.Table, t.following.Shard)
	for _, s := range t.follower.StatesOf(copyName) {
		if s.Dropped || shard >= 0 && s.Origin != string(keys.Rows[0][shard].B) {
			continue
		}
		src, err := t.names.adaptTable(copyName, keys.Table, detailsOf(s).Dialect)
		if err != nil {
			return nil, err
		}
		return s.Aliased(src), nil
	}
	return t.names.adaptTable(copyName, keys.Table, "")
}

// HasKeys implements follow.Archive.
func (t *streamTarget) HasKeys(ctx context.Context, copyName string, keys follow.Keys, table string) ([]bool, error) {
	found := make([]bool, len(keys.Rows))
	tgt, errCopy := t.schema.cachedTarget(ctx, copyName)
	other, errOther := t.schema.cachedTarget(ctx, table)
	if tgt == nil || other == nil {
		return found, cmp.Or(errCopy, errOther)
	}
	list, err := t.listKeys(ctx, tgt, keys)
	if err != nil {
		return nil, err
	}
	for first := 0; first < len(list.tuples); first += keysPerStatement {
		tuples := list.tuples[first:min(first+keysPerStatement, len(list.tuples))]
		var cases strings.Builder
		for i := range tuples {
			fmt.Fprintf(&cases, " WHEN %s THEN '%d'", t.sql.among(list.columns, tuples[i:i+1]), first+i)
		}
		rows, err := t.tx.query(ctx, table, "SELECT CASE"+cases.String()+" END FROM "+t.dialect.Quote(table)+
			" WHERE "+t.sql.among(list.columns, tuples))
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			place, err := strconv.Atoi(row[0])
			if err != nil {
				return nil, fmt.Errorf("table %s has returned a row for none of the keys: %w", table, err)
			}
			for _, i := range list.rows[place] {
				found[i] = true
			}
		}
	}
	return found, nil
}

// SaveKeys implements follow.Archive.
func (t *streamTarget) SaveKeys(ctx context.Context, from string, keys follow.Keys, to follow.Destination) error {
	tgt, err := t.schema.presentTarget(ctx, cmp.Or(keys.Copy, from))
	if err != nil {
		return err
	}
	list, err := t.listKeys(ctx, tgt, keys)
	if err != nil {
		return err
	}
	for tuples := range slices.Chunk(list.tuples, keysPerStatement) {
		if err := t.saveWhere(ctx, from, t.sql.among(list.columns, tuples), to); err != nil {
			return err
		}
	}
	return nil
}

// SaveAll implements follow.Archive.
func (t *streamTarget) SaveAll(ctx context.Context, from string, rows follow.Stale, to follow.Destination) error {
	condition, err := t.staleCondition(ctx, from, rows)
	if err != nil {
		return err
	}
	return t.saveWhere(ctx, from, condition, to)
}

// saveWhere copies the rows that meet a condition, unless the other table has them already.
func (t *streamTarget) saveWhere(ctx context.Context, from, condition string, into follow.Destination) error {
	tgt, err := t.schema.presentTarget(ctx, from)
	if err != nil {
		return err
	}
	to, columns := into.Table, tgt.Names
	if into.KeysOnly {
		columns = keyNames(tgt)
	}
	if err := t.ensureLike(ctx, tgt, columns, to); err != nil {
		return err
	}
	if t.tx.interrupted {
		t.tx.interrupted = false
		return errWriteAgain
	}
	if key := keyNames(tgt); len(key) > 0 {
		condition += " AND NOT " + t.sql.hasPartner(from, to, key)
	} else {
		digest := t.dialect.Digest(tgt.Names)
		condition += " AND " + digest + " NOT IN (SELECT " + digest + " FROM " + t.dialect.Quote(to) + ")"
	}
	_, err = t.tx.exec(ctx, to, t.sql.insertInto(to, columns)+" SELECT "+sqldb.ColumnList(t.dialect, columns)+
		" FROM "+t.dialect.Quote(from)+" WHERE "+condition)
	return err
}

// ensureLike creates or extends a table, so that it can take some columns of another one.
func (t *streamTarget) ensureLike(ctx context.Context, tgt *sqldb.Table, columns []string, name string) error {
	like, err := t.schema.cachedTarget(ctx, name)
	if err != nil {
		return err
	}
	if like == nil {
		return t.createLike(ctx, tgt, columns, name)
	}
	for _, column := range columns {
		c := tgt.Column(column)
		switch own := like.Column(c.Name); {
		case own == nil:
			err = t.alterTable(ctx, name, "ADD COLUMN "+t.dialect.Column(c.Name)+" "+c.Text)
		case own.Text != c.Text:
			err = t.alter(ctx, name, func() error { return t.db.ConvertColumn(ctx, name, own, c.Text) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keyNames returns the columns of a table's primary key.
func keyNames(tgt *sqldb.Table) []string {
	return slices.DeleteFunc(slices.Clone(tgt.Names), func(name string) bool { return !tgt.Column(name).Key })
}

// tablePair relates saved rows to their copy.
type tablePair struct {
	saved, copy *sqldb.Table
	// columns are in both tables.
	columns []string
	// key is that of the copy. It is empty if there is none, or if the saved table lacks a part of it.
	key []string
}

func (t *streamTarget) pair(ctx context.Context, saved, copyName string) (p tablePair, err error) {
	p.saved, err = t.schema.presentTarget(ctx, saved)
	if err != nil {
		return p, err
	}
	p.copy, err = t.schema.presentTarget(ctx, copyName)
	if err != nil {
		return p, err
	}
	isLacking := func(name string) bool { return p.saved.Column(name) == nil }
	p.columns = slices.DeleteFunc(slices.Clone(p.copy.Names), isLacking)
	if key := keyNames(p.copy); !slices.ContainsFunc(key, isLacking) {
		p.key = key
	}
	if len(p.columns) == 0 {
		return p, fmt.Errorf("the tables %s and %s have no column in common", saved, copyName)
	}
	return p, nil
}

// DropEqual implements follow.Archive. Without a key, a row stays if it is saved more often than
// the copy has it.
func (t *streamTarget) DropEqual(ctx context.Context, from follow.Destination, copyName string) error {
	saved := from.Table
	p, err := t.pair(ctx, saved, copyName)
	if err != nil {
		return err
	}
	q, digest := t.dialect.Quote, t.dialect.Digest(p.columns)
	isEqual := digest + "=(SELECT " + digest + t.sql.fromPartner(saved, copyName, p.key) + ")"
	if from.KeysOnly {
		isEqual = t.sql.hasPartner(saved, copyName, p.key)
	}
	if len(p.key) == 0 {
		isEqual = digest + " IN (SELECT digest FROM (SELECT digest, sum(n) AS surplus FROM (SELECT " + digest +
			" AS digest, 1 AS n FROM " + q(saved) + " UNION ALL SELECT " + digest + ", -1 FROM " + q(copyName) +
			") millrace_rows GROUP BY digest) millrace_balance WHERE surplus<=0)"
	}
	_, err = t.tx.exec(ctx, saved, "DELETE FROM "+q(saved)+" WHERE "+isEqual)
	return err
}
