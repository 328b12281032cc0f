package clickhousesink

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
)

// ClickHouse cannot change a table's key, and an ALTER that cannot convert one value leaves a broken column. So the
// sink copies the rows into a new table, and swaps the two.

// blueprint is the next version of a table.
type blueprint struct {
	table        string
	columns, key []*plannedColumn
	// designed is true if the table has features that the copy would lose.
	designed bool
}

type plannedColumn struct {
	name, typ, defaultSQL string
	// value is an expression on the old table. Empty means null.
	value string
	// changed is true if value may be null where the old table has a value.
	changed bool
}

func (b *blueprint) column(name string) *plannedColumn {
	if i := slices.IndexFunc(b.columns, func(c *plannedColumn) bool { return c.name == name }); i >= 0 {
		return b.columns[i]
	}
	return nil
}

var (
	quotedText = regexp.MustCompile("`(?:[^`\\\\]|\\\\.)*`|'(?:[^'\\\\]|\\\\.)*'")
	ownEngine  = regexp.MustCompile(`ENGINE = (Shared)?ReplacingMergeTree\([^)]*\) ORDER BY`)
	ownDesign  = regexp.MustCompile(
		`\b(CODEC|INDEX|PROJECTION|CONSTRAINT|TTL|SAMPLE|MATERIALIZED|ALIAS|EPHEMERAL|storage_policy =|disk =)[ (]`,
	)
)

// blueprintOf returns the blueprint of an unchanged copy.
func (t *task) blueprintOf(ctx context.Context, tgt *target) (*blueprint, error) {
	rows, err := t.server.query(ctx, "SELECT create_table_query, sorting_key FROM system.tables "+
		"WHERE database=currentDatabase() AND name="+literal(tgt.name))
	if err != nil {
		return nil, err
	}
	if len(rows) != 1 || len(rows[0]) != 2 {
		return nil, connectors.Retriable(fmt.Errorf("table %s has disappeared", tgt.name))
	}
	declaration := quotedText.ReplaceAllString(rows[0][0], "x")
	b := &blueprint{table: tgt.name, designed: !ownEngine.MatchString(declaration) || ownDesign.MatchString(declaration)}
	for _, c := range tgt.columns {
		same := &plannedColumn{name: c.name, typ: c.text, defaultSQL: c.defaultSQL, value: quote(c.name)}
		b.columns = append(b.columns, same)
	}
	for _, part := range splitOutside([]byte(strings.Trim(rows[0][1], "()")), ',') {
		name, _ := unquote(part)
		c := b.column(string(name))
		b.key, b.designed = append(b.key, c), b.designed || c == nil
	}
	return b, nil
}

// Convert implements follow.Target.
func (t *task) Convert(ctx context.Context, table string, change follow.Conversion) (lost bool, err error) {
	tgt, err := t.reread(ctx, table)
	if err != nil {
		return false, err
	}
	b, err := t.blueprintOf(ctx, tgt)
	if err != nil || b.designed && (change.Adopted || !change.Rekey) {
		return false, err // the user's types stay, and the sink checks each value
	}
	oldKey := b.key
	if change.Rekey && !t.mode.insert {
		if lost, err = t.rekey(b, change.Table); err != nil {
			return false, err
		}
	}
	for i := range change.Table.Columns {
		from := &change.Table.Columns[i]
		c := b.column(from.Name)
		if c == nil {
			continue
		}
		chosen := change.Adopted && parseType(c.typ).kind == kindString // by a user, for dates that are out of range
		if slices.Contains(change.Columns, i) && !chosen || slices.Contains(b.key, c) != slices.Contains(oldKey, c) {
			loses, err := t.retype(ctx, b, c, from)
			if err != nil {
				return false, err
			}
			lost = lost || loses
		}
	}
	if slices.Equal(oldKey, b.key) && !slices.ContainsFunc(b.columns, func(c *plannedColumn) bool { return c.changed }) {
		return false, nil
	}
	if change.Lossless && (lost || !slices.Equal(oldKey, b.key)) {
		return true, nil
	}
	return lost, t.rebuild(ctx, b)
}

// rekey gives the blueprint the source's key. It reports whether the old rows lack a part of that key.
func (t *task) rekey(b *blueprint, src *record.Table) (lost bool, err error) {
	var key []*plannedColumn
	for _, at := range src.Key {
		from := &src.Columns[at]
		c := b.column(from.Name)
		if c == nil {
			c = &plannedColumn{name: from.Name, changed: true}
			if c.typ, err = typeOf(from, true, t.serverVersion); err != nil {
				return false, err
			}
			if from.Added && from.HasDefault {
				c.value = "CAST(" + literal(from.Default) + " AS " + c.typ + ")"
			}
			b.columns, lost = append(b.columns, c), lost || c.value == ""
		}
		key = append(key, c)
	}
	isNew := func(c *plannedColumn) bool { return !slices.Contains(b.key, c) }
	if len(key) == len(b.key) && !slices.ContainsFunc(key, isNew) {
		return false, nil // the order does not change which rows are equal
	}
	for _, c := range b.key {
		if c != nil && !slices.Contains(key, c) {
			c.typ = nullable(c.typ)
		}
	}
	b.key = key
	return lost, nil
}

// retype gives a column the type for the source's column. It reports whether some values become null.
func (t *task) retype(ctx context.Context, b *blueprint, c *plannedColumn, from *record.Column) (lost bool, err error) {
	inKey := slices.Contains(b.key, c)
	want, err := typeOf(from, inKey, t.serverVersion)
	if wide, _ := wider(c.typ, want); err != nil || want == c.typ || wide == want && !inKey && t.policy.Evolve {
		return false, err // an ALTER widens it
	}
	old := c.value
	c.value, c.typ, c.defaultSQL, c.changed = t.conversion(old, c.typ, want), want, "", true
	// The length makes the server convert each value.
	rows, err := t.server.query(ctx, fmt.Sprintf(
		"SELECT toString(countIf(isNotNull(%s) AND isNull(%s))), toString(sum(length(toString(%[2]s)))) FROM %s",
		old, c.value, t.liveRows(b.table),
	))
	if hasCode(err, refused...) || hasCode(err, 32, 43, 48, 53, 349) {
		c.value = ""
		return true, nil
	}
	return len(rows) > 0 && rows[0][0] != "0", err
}

// conversion returns an expression that converts a value. It gives null or an exception if the value does not fit.
func (t *task) conversion(value, from, to string) string {
	have, want := parseType(from), parseType(to)
	plain := want.wire
	if want.nullable {
		plain = strings.TrimSuffix(strings.TrimPrefix(plain, "Nullable("), ")")
	}
	if have.kind == kindBool && want.kind != kindString {
		value = "toUInt8(" + value + ")"
	}
	switch text := "toString(" + value + ")"; {
	case want.kind == kindString:
		return text
	case t.serverVersion >= 2101:
		return "accurateCastOrNull(" + text + ", " + literal(plain) + ")"
	case want.kind == kindInt || want.kind == kindFloat:
		return "to" + plain + "OrNull(" + text + ")"
	}
	return "CAST(" + value + " AS " + nullable(plain) + ")"
}

// liveRows returns a FROM clause that ends in a condition.
func (t *task) liveRows(table string) string {
	if t.mode.insert {
		return quote(table) + " FINAL WHERE 1"
	}
	return quote(table) + " FINAL WHERE NOT " + quote(t.deleted)
}

// rebuild replaces a table. It leaves out rows without a value for the key.
func (t *task) rebuild(ctx context.Context, b *blueprint) error {
	if b.designed {
		return errors.New("ClickHouse needs a new table for that, which would lack the table's own engine, partitions, " +
			"codecs or indexes: create the table again with the change")
	}
	var columns, key, names, values []string
	filters := []string{t.liveRows(b.table)}
	for _, c := range b.key {
		if key = append(key, quote(c.name)); c.value == "" {
			filters = append(filters, "0")
		} else if c.changed {
			filters = append(filters, "isNotNull("+c.value+")")
		}
	}
	from := strings.Join(filters, " AND ")
	for _, c := range b.columns {
		column := quote(c.name) + " " + c.typ
		if c.defaultSQL != "" {
			column += " DEFAULT " + c.defaultSQL
		}
		if columns = append(columns, column); c.value != "" {
			names, values = append(names, quote(c.name)), append(values, c.value)
		}
	}
	next := fmt.Sprintf("millrace_next_%016x", xxhash.Sum64String(b.table))
	old := strings.Replace(next, "next", "old", 1)
	err := t.run(ctx, "DROP TABLE IF EXISTS "+next, "DROP TABLE IF EXISTS "+old, t.tableSQL(next, columns, key))
	if err == nil {
		err = t.insertFrom(ctx, next, names, values, from)
	}
	if err != nil {
		return err
	}
	// Not EXCHANGE: the HTTP client may send a statement twice, and a second exchange would undo the first.
	return t.run(ctx, fmt.Sprintf("RENAME TABLE %s TO %s, %s TO %[1]s", quote(b.table), old, next), "DROP TABLE "+old)
}
