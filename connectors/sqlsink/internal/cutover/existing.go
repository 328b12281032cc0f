package cutover

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// ExistingCopy is a table of the target with the name of a copy, in any letter case.
type ExistingCopy struct {
	// Schema is empty for the connection's own.
	Schema, Name string
	// Respelled means that Name has another case than the sink would choose.
	Respelled bool
	// Bare means that the table has no counter, and NOT NULL only in its key, as the sink's tables do.
	Bare bool
	// Digest identifies the table's name and columns.
	Digest string
	// Redundant has the source's columns that the table lacks without a loss, as schema.table.column.
	Redundant []string
}

// schemaColumns returns for each column of a schema its table, its name, whether it has an attribute
// that the sink never declares, and its declaration.
var schemaColumns = tableQuery{
	mysql: `SELECT table_name, column_name, is_nullable='NO' AND column_key<>'PRI' OR extra LIKE '%auto_increment%',
  CONCAT_WS(' ', column_type, is_nullable, extra, collation_name)
FROM information_schema.columns WHERE table_schema=? ORDER BY ordinal_position`,
	postgres: `SELECT relname, attname, (attnotnull AND NOT coalesce(attnum=ANY(indkey), false) OR attidentity<>''
    OR atthasdef AND attnotnull)::int, concat_ws(' ', c.oid, atttypid, attnotnull)
FROM pg_class c JOIN pg_namespace n ON n.oid=relnamespace JOIN pg_attribute ON attrelid=c.oid
  LEFT JOIN pg_index ON indrelid=c.oid AND indisprimary
WHERE nspname=$1 AND relkind IN ('r','p') AND attnum>0 AND NOT attisdropped ORDER BY attnum`,
}

// askSchema runs a query whose only argument is a schema.
func (d *Pool) askSchema(ctx context.Context, q tableQuery, schema string) ([][]string, error) {
	if d.Postgres {
		return d.texts(ctx, q.postgres, schema)
	}
	return d.texts(ctx, q.mysql, schema)
}

// ExistingCopies describes the copies that the target has. It changes nothing.
func (c Cutover) ExistingCopies(ctx context.Context) (list []ExistingCopy, err error) {
	session := &ddlSession{target: c.Target}
	defer session.close()
	if err := session.open(ctx); err != nil {
		return nil, err
	}
	columns, spellings := map[[2]string][][]string{}, map[[2]string]string{}
	for _, schema := range c.Tables.targetSchemas(session.home) {
		rows, err := c.Target.askSchema(ctx, schemaColumns, schema)
		if err != nil {
			return nil, err
		}
		for _, v := range rows {
			id := [2]string{schema, v[0]}
			columns[id], spellings[[2]string{schema, strings.ToLower(v[0])}] = append(columns[id], v), v[0]
		}
	}
	for _, t := range c.Tables {
		id := [2]string{cmp.Or(t.Schema, session.home), t.Name}
		if columns[id] == nil {
			id[1] = spellings[[2]string{id[0], strings.ToLower(t.Name)}]
		}
		if rows := columns[id]; rows != nil {
			list = append(list, c.describeExisting(t, rows))
		}
	}
	return list, nil
}

// describeExisting takes a table's rows of schemaColumns.
func (c Cutover) describeExisting(t CopiedTable, rows [][]string) ExistingCopy {
	sum := sha256.Sum256(fmt.Append(nil, rows))
	found := ExistingCopy{
		Schema: t.Schema, Name: rows[0][0], Respelled: rows[0][0] != t.Name, Digest: hex.EncodeToString(sum[:8]),
		Bare: !slices.ContainsFunc(rows, func(v []string) bool { return v[2] == "1" }),
	}
	for _, d := range t.Definition.Columns {
		has := slices.ContainsFunc(rows, func(v []string) bool { return strings.EqualFold(v[1], d.Name) })
		if !has && c.isRedundant(t, d) {
			found.Redundant = append(found.Redundant, t.Table.Database+"."+t.Table.Name+"."+d.Name)
		}
	}
	return found
}

// isRedundant reports whether a column is generated, or only numbers rows that have another unique
// key. Schemas for MySQL add such numbers, because its clusters need a primary key.
func (c Cutover) isRedundant(t CopiedTable, d connectors.ColumnDefinition) bool {
	replaces := func(x connectors.Index) bool { return x.Unique && x.SQL == "" && !slices.Contains(x.Columns, d.Name) }
	refers := func(child CopiedTable) bool {
		return slices.ContainsFunc(child.Definition.ForeignKeys, func(k connectors.ForeignKey) bool {
			return k.Parent == t.Table.Database+"."+t.Table.Name && slices.Contains(k.ParentColumns, d.Name)
		})
	}
	surrogate := d.AutoIncrement && slices.ContainsFunc(t.Definition.Indexes, replaces)
	return d.Generated != "" || surrogate && !slices.ContainsFunc(c.Tables, refers)
}
