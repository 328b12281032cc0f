package clickhousesink

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/internal/follow"
)

// Count implements follow.Target.
func (t *task) Count(
	ctx context.Context, table string, rows follow.Stale, key []string,
) (found follow.Tally, err error) {
	tgt, err := t.catalog.reread(ctx, table)
	if err != nil {
		return found, err
	}
	from := t.cfg.staleRows(tgt, rows)
	counted, err := t.db.readAll(ctx, table, "SELECT toString(count()) FROM "+from, 1)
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
	found.Keys, err = t.db.readAll(ctx, table, q, len(key))
	return found, err
}
