package clickhousesink

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/internal/follow"
)

var _ follow.TypeReader = (*task)(nil)

// ReadTypes implements follow.TypeReader. The next row of a changed table reads its columns again.
func (t *task) ReadTypes(ctx context.Context, tables []string) (map[string]map[string]string, error) {
	names := make([]string, len(tables))
	for i, table := range tables {
		names[i] = literal(table)
	}
	rows, err := t.db.query(ctx, "SELECT table, name, type FROM system.columns "+
		"WHERE database=currentDatabase() AND table IN ("+strings.Join(names, ",")+")")
	if err != nil {
		return nil, fmt.Errorf("cannot read the types of the columns: %w", err)
	}
	types := map[string]map[string]string{}
	for _, r := range rows {
		if types[r[0]] == nil {
			types[r[0]] = map[string]string{}
		}
		types[r[0]][r[1]] = r[2]
	}
	for table, now := range types {
		differs := func(c column) bool { return now[c.name] != c.text }
		if tgt := t.targets[table]; tgt != nil && slices.ContainsFunc(tgt.columns, differs) {
			delete(t.targets, table)
		}
	}
	return types, nil
}

// Holds implements follow.TypeReader.
func (*task) Holds(now, before string) bool { return holds(parseType(now), parseType(before)) }

func holds(now, before coltype) bool {
	switch {
	case before.nullable && !now.nullable:
		return false
	case now.kind == kindString:
		return true
	case now.kind != before.kind:
		text, widens := wider(before.wire, now.wire)
		return widens && parseType(text).kind == now.kind && holds(now, parseType(text))
	case now.kind == kindInt:
		return now.signed == before.signed && now.size >= before.size || now.signed && now.size > before.size
	case now.kind == kindDecimal:
		return now.scale >= before.scale && now.digits-now.scale >= before.digits-before.scale
	case now.kind == kindEnum:
		all := maps.Clone(now.members)
		maps.Copy(all, before.members)
		return maps.Equal(all, now.members)
	case now.item != nil:
		return holds(*now.item, *before.item)
	}
	return now.size >= before.size && now.scale >= before.scale && slices.EqualFunc(now.fields, before.fields, holds)
}
