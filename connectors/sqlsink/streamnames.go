package sqlsink

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// ColumnName returns the name that a column of a stream topic has in PostgreSQL or MySQL. It differs from the source's
// if the target does not allow that name.
func ColumnName(postgres bool, name string) string {
	if postgres {
		return dialects["postgres"].ColumnName(name)
	}
	return dialects["mysql"].ColumnName(name)
}

func (t *tableNamer) columnName(name string) string {
	return t.dialect.ColumnName(t.choices.spell(name))
}

func (t *tableNamer) columnNames(names []string) (out []string) {
	for _, name := range names {
		out = append(out, t.columnName(name))
	}
	return out
}

// streamName returns the target of a table of a stream topic.
func (t *tableNamer) streamName(src *record.Table, topic string) string {
	schema, table := t.dialect.Split(t.name(src, topic))
	name := t.dialect.Join(t.dialect.Shorten(schema), t.dialect.Shorten(table))
	if t.foldsNames {
		return strings.ToLower(name)
	}
	return name
}

// verbatimJSON is PostgreSQL's json, which keeps blanks, order and repeated keys. MySQL's json and jsonb do not.
const verbatimJSON = "pg_catalog.json"

// adaptTable returns a table of a stream topic as the target stores it. Its columns keep their places.
func (t *tableNamer) adaptTable(name string, src *record.Table, dialect string) (*record.Table, error) {
	out, f := *src, t.following
	out.Columns = slices.Clone(src.Columns)
	t.installed.leaveOut(&out)
	if f.Shard != "" {
		at := columnAt(src, f.Shard)
		if at < 0 || src.HasKey() && !slices.Contains(src.Key, at) {
			err := fmt.Errorf("the key of table %s.%s lacks column %s", src.Database, src.Name, f.Shard)
			return nil, tables.OfTable(name, configdef.WithAdvice(err, configdef.Advice{
				Connector: ": set the same " + tables.ShardColumn + " in the source",
				Pipeline:  ": set shard_column",
			}))
		}
		if len(src.Key) == 1 {
			out.Key = nil
		}
	}
	if !out.HasKey() && (f.Shape != tables.Mirror || !f.Keyless && t.mode != sqldb.DoInsert) {
		return nil, tables.Errorf(name, "table %s.%s has no key: set %s in the source, or %s in a sink with %s",
			src.Database, src.Name, configdef.Ref("keyless.mode=reload"), configdef.Ref(tables.KeylessEnabled+"=true"),
			configdef.Ref(tables.TableShape+"=mirror"))
	}
	for i := range out.Columns {
		c := &out.Columns[i]
		c.Guessed = c.Guessed && c.Type != tables.UnboundedText
		if c.Name == f.Shard {
			c.Name = t.dialect.ColumnName(c.Name)
			continue
		}
		c.Name = t.columnName(c.Name)
		if chosen, _ := t.choices.typeOf(src, &src.Columns[i], dialect); chosen != "" {
			tables.Choose(c, chosen)
		} else if dialect == "postgres" && strings.TrimRight(c.Type, "[]") == "json" {
			c.Type = verbatimJSON + strings.TrimPrefix(c.Type, "json")
		}
	}
	shaped := f.Shape.Table(&out)
	t.dialect.Adapt(shaped, dialect, f.Retype)
	return shaped, nil
}

// declaredOrder returns a table's key in the order of the source's index. Records may list it in column order.
func (t *tableNamer) declaredOrder(src *record.Table, def *connectors.TableDefinition) []int {
	var key []int
	for _, index := range def.Indexes {
		var columns []int
		for _, name := range t.columnNames(index.Columns) {
			columns = append(columns, columnAt(src, name))
		}
		inKey := !slices.ContainsFunc(columns, func(at int) bool { return !slices.Contains(src.Key, at) })
		if inKey && (index.Primary || index.Unique && key == nil) {
			key = columns
		}
	}
	for _, at := range src.Key {
		if !slices.Contains(key, at) {
			key = append(key, at)
		}
	}
	return key
}

// columnAt returns the index of a column, in another case if need be, or -1.
func columnAt(src *record.Table, name string) int {
	if at := slices.IndexFunc(src.Columns, func(c record.Column) bool { return c.Name == name }); at >= 0 {
		return at
	}
	return slices.IndexFunc(src.Columns, func(c record.Column) bool { return strings.EqualFold(c.Name, name) })
}
