package sqlsink

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// ColumnName returns the name that a column of a stream topic has in PostgreSQL or MySQL. It differs from the source's
// if the target does not allow that name.
func ColumnName(postgres bool, name string) string {
	if postgres && slices.Contains([]string{"tableoid", "xmin", "cmin", "xmax", "cmax", "ctid"}, name) {
		return name + "_"
	}
	return shortName(postgres, name)
}

func shortName(postgres bool, name string) string {
	if !postgres && utf8.RuneCountInString(name) <= 64 {
		return name
	}
	return tables.Shorten(name, nameMax)
}

// joinName is the inverse of splitName.
func joinName(schema, table string) string {
	if schema == "" {
		return namePart(table)
	}
	return namePart(schema) + "." + namePart(table)
}

func (t *task) columnNames(names []string) (out []string) {
	for _, name := range names {
		out = append(out, ColumnName(t.postgres(), name))
	}
	return out
}

// streamName returns the target of a table of a stream topic.
func (t *task) streamName(src *record.Table, topic string) string {
	if t.underscores {
		topic = strings.ReplaceAll(topic, ".", "_")
	}
	name := t.namer.Name(src, topic)
	if t.postgres() {
		schema, table := splitName(name)
		return joinName(shortName(true, schema), shortName(true, table))
	}
	if name = shortName(false, name); t.foldsNames {
		return strings.ToLower(name)
	}
	return name
}

// verbatimJSON is PostgreSQL's json, which keeps blanks, order and repeated keys. MySQL's json and jsonb do not.
const verbatimJSON = "pg_catalog.json"

var (
	// paddedText matches PostgreSQL's char(n). A varchar would compare its padding too.
	paddedText = regexp.MustCompile(`^(?:character(\(\d+\))|bpchar)$`)
	// keptTypes matches the types that adaptTable has chosen for PostgreSQL.
	keptTypes = regexp.MustCompile(`^pg_catalog\.(json(\[\])*|bpchar(\(\d+\))?)$`)
)

// adaptTable returns a table of a stream topic as the target stores it. Its columns keep their places.
func (t *task) adaptTable(name string, src *record.Table, dialect string) (*record.Table, error) {
	out, f := *src, t.following
	out.Columns = slices.Clone(src.Columns)
	if f.Shard != "" {
		at := columnAt(src, f.Shard)
		if at < 0 || src.HasKey() && !slices.Contains(src.Key, at) {
			return nil, tables.Errorf(name, "the key of table %s.%s lacks column %s: set the same %s in the source",
				src.Database, src.Name, f.Shard, tables.ShardColumn)
		}
		if len(src.Key) == 1 {
			out.Key = nil
		}
	}
	if !out.HasKey() && (f.Shape != tables.Mirror || !f.Keyless && t.mode != doInsert) {
		return nil, tables.Errorf(name, "table %s.%s has no key: set keyless.mode=reload in the source, or %s=true in "+
			"a sink with %s=mirror", src.Database, src.Name, tables.KeylessEnabled, tables.TableShape)
	}
	for i := range out.Columns {
		c := &out.Columns[i]
		c.Guessed = c.Guessed && c.Type != tables.UnboundedText
		if c.Name = ColumnName(t.postgres(), c.Name); dialect == "postgres" && strings.TrimRight(c.Type, "[]") == "json" {
			c.Type = verbatimJSON + strings.TrimPrefix(c.Type, "json")
		}
		if t.postgres() && f.Retype && dialect == "postgres" && paddedText.MatchString(c.Type) {
			c.Type = paddedText.ReplaceAllString(c.Type, "pg_catalog.bpchar$1")
		}
	}
	shaped := f.Shape.Table(&out)
	if !t.postgres() {
		boundKey(shaped)
	}
	return shaped, nil
}

// declaredOrder returns a table's key in the order of the source's index. Records may list it in column order.
func (t *task) declaredOrder(src *record.Table, def *connectors.TableDefinition) []int {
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
