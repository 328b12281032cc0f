package sqlsink

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

var _ follow.SideComparer = (*streamTarget)(nil)

// Count implements follow.Target. Like Sweep, it always takes the whole shard.
func (t *tableEditor) Count(ctx context.Context, table string, rows follow.Stale, key []string) (follow.Tally, error) {
	condition, err := t.staleCondition(ctx, table, rows)
	if err != nil {
		return follow.Tally{}, err
	}
	return t.countCurrent(ctx, table, condition, key, rows.ExampleKeys())
}

// staleCondition selects the rows of a shard that Except and Only allow.
func (t *tableEditor) staleCondition(ctx context.Context, table string, rows follow.Stale) (string, error) {
	condition := t.sql.inShard(rows.Shard)
	if rows.Except == "" && rows.Only == "" {
		return condition, nil
	}
	tgt, err := t.schema.presentTarget(ctx, table)
	switch {
	case err != nil:
		return "", err
	case len(tgt.Key) == 0 && rows.Only != "":
		return "", fmt.Errorf("table %s has no primary key", table)
	case len(tgt.Key) == 0:
		return condition, nil
	}
	if rows.Except != "" {
		condition += " AND NOT " + t.sql.hasPartner(table, rows.Except, keyNames(tgt))
	}
	if rows.Only != "" {
		condition += " AND " + t.sql.hasPartner(table, rows.Only, keyNames(tgt))
	}
	return condition, nil
}

// countCurrent counts the rows that retire would change.
func (t *tableEditor) countCurrent(
	ctx context.Context, table, condition string, key []string, examples int,
) (found follow.Tally, err error) {
	switch t.following.Shape {
	case tables.SoftDelete:
		condition += " AND " + tables.DeletedAt + " IS NULL"
	case tables.History:
		condition += " AND " + tables.ValidTo + "=" + t.sql.timeLiteral(tables.EndOfTime)
	case tables.Mirror:
	}
	from := " FROM " + t.dialect.Quote(table) + " WHERE " + condition
	found.Rows, err = t.queryNumber(ctx, table, "count(*)", from)
	if err != nil || found.Rows == 0 || len(key) == 0 {
		return found, err
	}
	tgt, err := t.schema.presentTarget(ctx, table)
	if err != nil {
		return found, err
	}
	var texts []string
	for _, name := range spellingsIn(tgt, key) {
		texts = append(texts, "concat_ws('',"+t.dialect.Column(name)+")") // text, also for NULL
	}
	found.Keys, err = t.run.query(ctx, table, "SELECT "+strings.Join(texts, ",")+from+" LIMIT "+
		strconv.Itoa(examples))
	return found, err
}

func (t *tableEditor) queryNumber(ctx context.Context, table, aggregate, from string) (int64, error) {
	rows, err := t.run.query(ctx, table, "SELECT "+aggregate+t.traits.AsText+from)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(rows[0][0], 10, 64)
}

// balance returns a derived table with the digest of each distinct row, and its surplus: how much
// more often the target's shard has the row than the side table.
func (s sideTable) balance(m *sideMatch, shard follow.Shard) string {
	d := s.dialect
	return "(SELECT digest, sum(n) AS surplus FROM (SELECT " + d.Digest(m.columns) + " AS digest, 1 AS n FROM " +
		d.Quote(s.copy.Target) + " WHERE " + s.sql.inShard(shard) + " UNION ALL SELECT " + d.Digest(m.values) +
		", -1 FROM " + d.Quote(s.name) + ") millrace_rows GROUP BY digest) millrace_balance"
}

// CountUnseen implements follow.SideComparer.
func (t *streamTarget) CountUnseen(
	ctx context.Context, s *follow.State, src *record.Table, rows follow.Stale, key []string,
) (found follow.Tally, exists bool, err error) {
	side := t.sideOf(s)
	m, err := side.match(ctx, src)
	switch {
	case m == nil:
		return found, false, err
	case s.Side() == follow.SideKeys:
		var stale string
		if stale, err = t.staleCondition(ctx, s.Target, rows); err == nil {
			found, err = t.countCurrent(ctx, s.Target, stale+" AND "+m.unseen, key, rows.ExampleKeys())
		}
	default:
		from := " FROM " + side.balance(m, rows.Shard) + " WHERE surplus>0"
		found.Rows, err = t.queryNumber(ctx, s.Target, "coalesce(sum(surplus),0)", from)
	}
	return found, true, err
}

// MergeSide implements follow.SideComparer. If the side table has a row more often than the target,
// its instances replace those of the target.
func (t *streamTarget) MergeSide(ctx context.Context, s *follow.State, src *record.Table, shard follow.Shard) error {
	side := t.sideOf(s)
	m, err := side.match(ctx, src)
	if m == nil {
		return err
	}
	lacking := " IN (SELECT digest FROM " + side.balance(m, shard) + " WHERE surplus<0)"
	if err := t.deleteRows(ctx, s.Target, t.sql.inShard(shard)+" AND "+t.dialect.Digest(m.columns)+lacking); err != nil {
		return err
	}
	return side.insertRows(ctx, m, t.dialect.Digest(m.values)+lacking)
}
