package cdc

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// RowColumn is the key column that keyless.mode=reload and CompleteKey add to a table without a
// key.
const RowColumn = contract.RowColumn

// The IDs of the added columns. No source has that many columns.
const (
	shardColumnID = 1<<20 + iota
	rowColumnID
)

// Extension says which key columns the connector adds after a table's own columns.
type Extension struct {
	// Shard is the name of a column that holds the table's topic. It is empty without shards.
	Shard string
	// Numbers means that tables without a key get RowColumn.
	Numbers bool
}

// Numbered reports whether a table gets RowColumn.
func (x Extension) Numbered(t *record.Table) bool { return x.Numbers && len(t.RecordKey()) == 0 }

// Table returns the table with the added columns, or t itself if it gets none.
func (x Extension) Table(t *record.Table) (*record.Table, error) {
	added := x.columns(t)
	if len(added) == 0 {
		return t, nil
	}
	out := *t
	out.Columns, out.Key, out.MessageKey = slices.Clone(t.Columns), nil, nil
	for _, a := range added {
		if slices.ContainsFunc(t.Columns, func(c record.Column) bool { return strings.EqualFold(c.Name, a.Name) }) {
			return nil, configdef.Errorf("cannot add column %s to table %s.%s, which has a column of that name; exclude "+
				"that column, or change %s or %s", a.Name, t.Database, t.Name, configdef.Ref(KeyShard),
				configdef.Ref(KeyKeyless))
		}
		c := record.ParseMySQLType(a.Type)
		c.Name, c.Nullable = a.Name, false
		out.Key, out.Columns = append(out.Key, len(out.Columns)), append(out.Columns, c)
	}
	out.Key = append(out.Key, t.RecordKey()...)
	if len(t.RecordKey()) == 0 && !x.Numbers { // the shard alone identifies no row
		out.Key = nil
	}
	return &out, nil
}

func (x Extension) columns(t *record.Table) (added []connectors.ColumnDefinition) {
	if x.Shard != "" {
		added = append(added, connectors.ColumnDefinition{
			ID: shardColumnID, Name: x.Shard, Type: "varchar(191)", NotNull: true,
		})
	}
	if x.Numbered(t) {
		added = append(added, connectors.ColumnDefinition{ID: rowColumnID, Name: RowColumn, Type: "bigint", NotNull: true})
	}
	return added
}

// Definition returns the definition of table t with the added columns. Constraints of a shard hold only within it.
func (x Extension) Definition(t *record.Table, d *connectors.TableDefinition) *connectors.TableDefinition {
	out := *d
	out.Columns = slices.Concat(d.Columns, x.columns(t))
	if x.Shard == "" {
		return &out
	}
	out.Indexes, out.ForeignKeys = nil, nil
	for _, index := range d.Indexes {
		if index.Unique && index.SQL != "" {
			continue
		}
		if index.Unique {
			index.Columns = append([]string{x.Shard}, index.Columns...)
		}
		out.Indexes = append(out.Indexes, index)
	}
	return &out
}

// KeyIDs returns the IDs of the added columns and of the table's own key.
func (x Extension) KeyIDs(t *record.Table, d *connectors.TableDefinition) (ids []int) {
	for _, c := range x.columns(t) {
		ids = append(ids, c.ID)
	}
	for _, at := range t.RecordKey() {
		ids = append(ids, d.Columns[at].ID)
	}
	return ids
}
