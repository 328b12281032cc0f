package clickhousesink

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// staleRows returns the FROM clause of the stale rows that the shape has not retired yet.
func (t *task) staleRows(tgt *target, rows follow.Stale) string {
	from := t.liveRows(tgt)
	if rows.Stamp > 0 {
		from += fmt.Sprintf(" AND ifNull(%s, 0) < %d", follow.StampColumn, rows.Stamp)
	}
	if rows.Column != "" {
		from += " AND " + quote(rows.Column) + " = " + literal(rows.Value)
	}
	switch t.follower.Shape {
	case tables.SoftDelete:
		from += " AND isNull(" + tables.DeletedAt + ")"
	case tables.History:
		from += " AND " + tables.ValidTo + " = " + literal(timeText(endOfTime))
	case tables.Mirror:
	}
	return from
}

// Count implements follow.Target.
func (t *task) Count(
	ctx context.Context, table string, rows follow.Stale, key []string,
) (found follow.Tally, err error) {
	tgt, err := t.reread(ctx, table)
	if err != nil {
		return found, err
	}
	from := t.staleRows(tgt, rows)
	counted, err := t.readAll(ctx, table, "SELECT toString(count()) FROM "+from, 1)
	if err != nil || len(counted) == 0 { // a server may return no row for an empty set
		return found, err
	}
	found.Rows, err = strconv.ParseInt(counted[0][0], 10, 64)
	if err != nil || found.Rows == 0 || len(key) == 0 {
		return found, err
	}
	var texts []string
	for _, name := range key {
		texts = append(texts, "ifNull(toString("+quote(name)+"), '')")
	}
	q := fmt.Sprintf("SELECT %s FROM %s LIMIT %d", strings.Join(texts, ", "), from, follow.ExampleKeys)
	found.Keys, err = t.readAll(ctx, table, q, len(key))
	return found, err
}
