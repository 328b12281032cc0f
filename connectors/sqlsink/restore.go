package sqlsink

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// restorer writes saved rows to their copy.
type restorer struct {
	target *streamTarget
	tablePair
}

// Restore implements follow.Archive. The server judges the rows, because a user's index can be on
// any expression. A row can make way for another one, so refused rows are tried again while any
// succeeds.
func (t *streamTarget) Restore(ctx context.Context, saved, copyName string) (refused int64, _ error) {
	p, err := t.pair(ctx, saved, copyName)
	if err != nil {
		return 0, err
	}
	if len(p.key) == 0 {
		return 0, fmt.Errorf("table %s lacks the key of %s", saved, copyName)
	}
	r := restorer{t, p}
	if fits, err := r.try(ctx, "true"); fits || err != nil {
		return 0, err
	}
	keys, err := t.readKeys(ctx, p.saved, p.key, "true")
	for before := 0; err == nil && len(keys) != before; {
		before = len(keys)
		var left [][]string
		for some := range slices.Chunk(keys, keysPerStatement) {
			more, err := r.writeFitting(ctx, some)
			if err != nil {
				return 0, err
			}
			left = append(left, more...)
		}
		keys = left
	}
	if err != nil {
		return 0, err
	}
	return int64(len(keys)), t.deleteKeys(ctx, saved, p.key, keys)
}

// writeFitting halves the keys until it has found those whose rows the copy refuses.
func (r restorer) writeFitting(ctx context.Context, keys [][]string) (refused [][]string, _ error) {
	if fits, err := r.try(ctx, r.target.sql.among(r.key, keys)); fits || err != nil {
		return nil, err
	}
	if len(keys) == 1 {
		return keys, nil
	}
	for half := range slices.Chunk(keys, (len(keys)+1)/2) {
		some, err := r.writeFitting(ctx, half)
		if err != nil {
			return nil, err
		}
		refused = append(refused, some...)
	}
	return refused, nil
}

// try writes all saved rows whose keys meet a condition, or none if the copy refuses one.
func (r restorer) try(ctx context.Context, condition string) (fits bool, _ error) {
	t := r.target
	if err := t.tx.begin(ctx); err != nil {
		return false, err
	}
	undone, err := t.tx.attempt(ctx, func() (bool, error) {
		for _, statement := range r.statements(condition) {
			_, err := t.tx.tx.Count(ctx, statement)
			if err != nil && t.db.Judge(err) == sqldb.Refused {
				return false, nil
			} else if err != nil {
				return false, t.failure("write to "+r.copy.Name, err)
			}
		}
		return true, nil
	})
	return !undone, err
}

// statements update the existing rows, so that the rows that refer to them stay, and insert the
// others.
func (r restorer) statements(condition string) (all []string) {
	t, saved, copyName := r.target, r.saved.Name, r.copy.Name
	var columns, values, sets []string
	for _, name := range r.columns {
		c, value := r.copy.Column(name), t.dialect.Column(name)
		if c.Generated {
			continue
		}
		if c.Text != r.saved.Column(name).Text {
			value = t.dialect.Cast(value, c)
		}
		columns, values = append(columns, name), append(values, value)
		if !c.Key && !c.Always {
			sets = append(sets, t.dialect.Column(name)+"=(SELECT "+value+t.sql.fromPartner(copyName, saved, r.key)+")")
		}
	}
	q := t.dialect.Quote
	if len(sets) > 0 {
		all = append(all, "UPDATE "+q(copyName)+" SET "+strings.Join(sets, ",")+" WHERE "+condition+" AND "+
			t.sql.hasPartner(copyName, saved, r.key))
	}
	return append(all, t.sql.insertInto(copyName, columns)+" SELECT "+strings.Join(values, ",")+" FROM "+q(saved)+
		" WHERE "+condition+" AND NOT "+t.sql.hasPartner(saved, copyName, r.key))
}

// readKeys returns the keys of the rows that meet a condition, as literals for sqlText.among.
func (t *streamTarget) readKeys(
	ctx context.Context, tgt *sqldb.Table, key []string, condition string,
) ([][]string, error) {
	var selected []string
	for _, name := range key {
		selected = append(selected, t.dialect.AsLiteral(name, tgt.Column(name)))
	}
	return t.tx.query(ctx, tgt.Name, "SELECT "+strings.Join(selected, ",")+" FROM "+t.dialect.Quote(tgt.Name)+
		" WHERE "+condition)
}

// deleteKeys deletes the rows with results of readKeys.
func (t *streamTarget) deleteKeys(ctx context.Context, table string, key []string, keys [][]string) error {
	for some := range slices.Chunk(keys, keysPerStatement) {
		if err := t.deleteRows(ctx, table, t.sql.among(key, some)); err != nil {
			return err
		}
	}
	return nil
}
