package lake

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
	"uuid"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/catalog"
	"github.com/apache/iceberg-go/catalog/rest"
	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors/record"
)

// NextFieldID returns the first ID that no column of the table has ever had.
func (t *Table) NextFieldID() int { return t.tbl.Metadata().LastColumnID() + 1 }

// Replace gives the table other columns and rows in one commit, which fails if the table has changed since it was
// loaded. rows calls write for each new row, and may scan t. The table must have no pending changes. Afterwards t still
// shows the old state, so the caller opens the table again.
func (t *Table) Replace(
	ctx context.Context, fields []iceberg.NestedField, key []int, rows func(write RowFunc) error,
) error {
	cat, err := t.withSchema(fields, key)
	if err != nil {
		return lastingError{fmt.Errorf("cannot change the columns of table %s: %w", t.name, err)}
	}
	return t.replace(ctx, cat, rows)
}

// replace commits the catalog's updates together with new rows.
func (t *Table) replace(ctx context.Context, cat *schemaFirst, rows func(write RowFunc) error) error {
	meta, err := table.UpdateTableMetadata(t.tbl.Metadata(), cat.updates, "")
	if err != nil {
		return lastingError{fmt.Errorf("cannot change the design of table %s: %w", t.name, err)}
	}
	w := &Table{name: t.name, ident: t.ident, cat: cat, opts: t.opts, fs: t.fs, emptied: true}
	w.commit = uuid.New().String()
	w.opts.Deletes = Rewrite // the old files may lack required columns, so they must leave the table
	defer w.drop()
	if err := w.use(table.New(t.ident, meta, t.tbl.MetadataLocation(), t.fs, cat)); err != nil {
		return err
	}
	write := func(ctx context.Context) error {
		return rows(func(row []record.Datum) error { return w.Insert(ctx, row) })
	}
	for _, step := range []func(context.Context) error{w.look, write, w.seal, w.closeStream} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if err := w.try(ctx, nil); err != nil || cat.sent || len(cat.updates) == 0 {
		return err
	}
	txn := w.tbl.NewTransaction() // the table is empty, so only the schema changes
	if err := txn.SetProperties(iceberg.Properties{"millrace.replaced": uuid.New().String()}); err != nil {
		return err
	}
	return w.send(ctx, txn)
}

// schemaFirst adds a change of the schema to a commit. The library's UpdateSchema cannot replace a key column.
type schemaFirst struct {
	catalog.Catalog
	old     int // the schema's ID
	updates []table.Update
	sent    bool
}

func (t *Table) withSchema(fields []iceberg.NestedField, key []int) (*schemaFirst, error) {
	cat, id := &schemaFirst{Catalog: t.cat, old: t.Schema().ID}, 0
	for _, s := range t.tbl.Metadata().Schemas() {
		id = max(id, s.ID+1)
	}
	schema := iceberg.NewSchemaWithIdentifiers(id, key, fields...)
	if schema.Equals(t.Schema()) {
		return cat, nil
	}
	sorting, err := t.followSortOrder(schema)
	cat.updates = slices.Concat([]table.Update{table.NewAddSchemaUpdate(schema), table.NewSetCurrentSchemaUpdate(-1)},
		t.followPartitions(schema), sorting)
	return cat, err
}

// CommitTable implements catalog.Catalog.
func (c *schemaFirst) CommitTable(
	ctx context.Context, ident table.Identifier, needs []table.Requirement, updates []table.Update,
) (table.Metadata, string, error) {
	c.sent = true
	needs = append(needs, table.AssertCurrentSchemaID(c.old))
	return c.Catalog.CommitTable(ctx, ident, needs, slices.Concat(c.updates, updates))
}

// SetProperty sets a property of a table without pending changes.
func (t *Table) SetProperty(ctx context.Context, name, value string) error {
	txn := t.tbl.NewTransaction()
	if err := txn.SetProperties(iceberg.Properties{name: value}); err != nil {
		return err
	}
	return t.send(ctx, txn)
}

// RemoveProperties removes properties of a table without pending changes.
func (t *Table) RemoveProperties(ctx context.Context, names ...string) error {
	txn := t.tbl.NewTransaction()
	if err := txn.RemoveProperties(names); err != nil {
		return err
	}
	return t.send(ctx, txn)
}

func (t *Table) checkRemovable() error {
	if kind := t.cat.CatalogType(); kind == catalog.Hive || kind == catalog.Glue {
		return lastingError{fmt.Errorf("the sink does not drop or rename tables of a %s catalog: do it yourself", kind)}
	}
	return nil
}

// Remove drops the table from the catalog. The catalog decides whether its files stay.
func (t *Table) Remove(ctx context.Context) error {
	if err := t.checkRemovable(); err != nil {
		return err
	}
	if t.cat.CatalogType() == catalog.Hadoop {
		if err := t.removeOldMetadata(ctx); err != nil {
			return fmt.Errorf("cannot remove the old metadata of table %s: %w", t.name, err)
		}
	}
	return t.cat.DropTable(ctx, t.ident)
}

// removeOldMetadata keeps an interrupted drop from restoring an earlier state of the table, which a
// repeated Rename would write over the complete copy. A Hadoop catalog deletes files in any order,
// and takes the newest remaining metadata file for the table.
func (t *Table) removeOldMetadata(ctx context.Context) error {
	store, err := t.fs(ctx)
	if err != nil {
		return err
	}
	location := t.tbl.MetadataLocation()
	folder := strings.TrimSuffix(location, "metadata/"+path.Base(location))
	_, metadata, err := listFolder(ctx, store, folder, time.Time{})
	if err != nil {
		return err
	}
	current, err := t.cat.LoadTable(ctx, t.ident) // after the listing, so no listed file is newer
	if err != nil {
		return err
	}
	delete(metadata, path.Base(current.MetadataLocation()))
	for _, file := range metadata {
		if err := store.Remove(file); !onlyMissing(err) {
			return err
		}
	}
	return nil
}

// copyOf is the property with the UUID of the table that Copy has copied.
const copyOf = "millrace.copy.of"

// Rename gives the table another name. If the catalog cannot rename, it copies the rows and drops the table.
func (t *Table) Rename(ctx context.Context, to table.Identifier) error {
	if err := t.checkRemovable(); err != nil {
		return err
	}
	if err := createNamespaces(ctx, t.cat, to); err != nil {
		return err
	}
	_, err := t.cat.RenameTable(ctx, t.ident, to)
	if err == nil || t.cat.CatalogType() != catalog.Hadoop && !lacksEndpoint(err) &&
		!errors.Is(err, catalog.ErrTableAlreadyExists) {
		return err
	}
	for ref := range t.tbl.Metadata().Refs() {
		if ref != table.MainBranch {
			return lastingError{fmt.Errorf("the catalog cannot rename table %s, and a copy would lack its tag or branch %q: "+
				"remove that, or move the table yourself", t.name, ref)}
		}
	}
	if err := t.Copy(ctx, to, func([]record.Datum) bool { return true }); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w; if an interrupted rename has left all rows in table %s, drop table %s",
				err, strings.Join(to, "."), t.name)
		}
		return err
	}
	return t.Remove(ctx)
}

// Copy creates a table with the design of t and the selected rows, but without its offsets. It
// replaces an earlier copy of t with that name, and no other table.
func (t *Table) Copy(ctx context.Context, to table.Identifier, selects func([]record.Datum) bool) error {
	next, err := t.createCopy(ctx, to)
	if err != nil {
		return err
	}
	sameColumn := func(a, b iceberg.NestedField) bool {
		_, nested := a.Type.(iceberg.NestedType) // its IDs differ in a copy
		return a.Name == b.Name && a.Required == b.Required && (nested || a.Type.Equals(b.Type))
	}
	if !slices.EqualFunc(t.Schema().Fields(), next.Schema().Fields(), sameColumn) {
		err := next.Remove(ctx)
		if next.Close(); err != nil {
			return err
		}
		if next, err = t.createCopy(ctx, to); err != nil {
			return err
		}
	}
	defer next.Close()
	return next.Replace(ctx, next.Schema().Fields(), next.Schema().IdentifierFieldIDs, func(write RowFunc) error {
		return t.Scan(ctx, func(row []record.Datum) error {
			if !selects(row) {
				return nil
			}
			return write(row)
		})
	})
}

// createCopy opens the table for a copy of t, and creates it if it is missing.
func (t *Table) createCopy(ctx context.Context, to table.Identifier) (*Table, error) {
	id, props, spec := t.tbl.Metadata().TableUUID().String(), iceberg.Properties{}, t.tbl.Spec()
	for name, value := range t.Properties() {
		// In a shared folder, each table would take the other's files for orphans.
		if isFolder := strings.HasPrefix(name, "write.") && strings.HasSuffix(name, ".path"); !isFolder &&
			!strings.HasPrefix(name, summaryKey) {
			props[name] = value
		}
	}
	props[copyOf], props[table.PropertyFormatVersion] = id, strconv.Itoa(t.Version())
	delete(props, table.DefaultNameMappingKey) // the copy numbers its columns anew
	if err := createNamespaces(ctx, t.cat, to); err != nil {
		return nil, err
	}
	_, err := t.cat.CreateTable(ctx, to, t.Schema(), catalog.WithPartitionSpec(&spec),
		catalog.WithSortOrder(t.tbl.SortOrder()), catalog.WithProperties(props))
	if err != nil && !errors.Is(err, catalog.ErrTableAlreadyExists) {
		return nil, err
	}
	next, err := Open(ctx, t.cat, to, t.opts)
	if err == nil && next.Properties()[copyOf] != id {
		next.Close()
		return nil, lastingError{fmt.Errorf("another table has the name %s: rename or drop it", next.name)}
	}
	return next, err
}

// lacksEndpoint reports whether a REST catalog does not implement a request for a table that exists.
func lacksEndpoint(err error) bool {
	return IsMissing(err) || errors.Is(err, rest.ErrEndpointNotSupported) || errors.Is(err, iceberg.ErrNotImplemented)
}
