package lake

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/catalog"
	"github.com/apache/iceberg-go/io"
	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors/configdef"
)

// glueCatalog implements the calls of catalog.Catalog that the sink makes, on AWS Glue. Its commit
// is a compare-and-swap: UpdateTable with the VersionId that it has read. The library's catalog would
// link Amazon's client of all of Glue, 12 MB of source, for six requests.
type glueCatalog struct {
	catalog.Catalog // nil: the sink drops, renames and lists no tables
	client          *glueClient
	props           iceberg.Properties
}

// glueTable has the fields of Glue's Table that a commit reads or must keep.
type glueTable struct {
	Name, TableType   string
	Description       string `json:",omitempty"`
	Owner             string `json:",omitempty"`
	VersionID         string `json:"VersionId,omitempty"`
	Parameters        map[string]string
	StorageDescriptor map[string]any
}

func connectGlue(ctx context.Context, props iceberg.Properties) (catalog.Catalog, error) {
	client, err := newGlueClient(ctx, props)
	if err != nil {
		return nil, lastingError{err}
	}
	props[io.S3ClientRegion] = cmp.Or(props[io.S3ClientRegion], client.region)
	return &glueCatalog{client: client, props: props}, nil
}

func (c *glueCatalog) CatalogType() catalog.Type { return catalog.Glue }

// ListNamespaces returns at most one namespace: the sink calls it only to check the login.
func (c *glueCatalog) ListNamespaces(ctx context.Context, _ table.Identifier) (out []table.Identifier, err error) {
	var r struct{ DatabaseList []struct{ Name string } }
	err = c.client.call(ctx, "GetDatabases", map[string]any{"MaxResults": 1}, &r)
	for _, db := range r.DatabaseList {
		out = append(out, table.Identifier{db.Name})
	}
	return out, err
}

// folderOf returns the folder of a database. It may be empty.
func (c *glueCatalog) folderOf(ctx context.Context, db string) (string, error) {
	var r struct{ Database struct{ LocationURI string } }
	err := c.client.call(ctx, "GetDatabase", map[string]any{"Name": db}, &r)
	return r.Database.LocationURI, err
}

func (c *glueCatalog) CheckNamespaceExists(ctx context.Context, namespace table.Identifier) (bool, error) {
	_, err := c.folderOf(ctx, namespace[0])
	if isAWS(err, "EntityNotFoundException") {
		return false, nil
	}
	return err == nil, err
}

func (c *glueCatalog) CreateNamespace(ctx context.Context, namespace table.Identifier, _ iceberg.Properties) error {
	err := c.client.call(ctx, "CreateDatabase", map[string]any{"DatabaseInput": map[string]any{"Name": namespace[0]}}, nil)
	if isAWS(err, "AlreadyExistsException") {
		return catalog.ErrNamespaceAlreadyExists
	}
	return err
}

func (c *glueCatalog) LoadTable(ctx context.Context, ident table.Identifier) (*table.Table, error) {
	tbl, _, err := c.load(ctx, ident)
	return tbl, err
}

func (c *glueCatalog) load(ctx context.Context, ident table.Identifier) (*table.Table, *glueTable, error) {
	var r struct{ Table glueTable }
	err := c.client.call(ctx, "GetTable", map[string]any{"DatabaseName": ident[0], "Name": ident[1]}, &r)
	if isAWS(err, "EntityNotFoundException") {
		err = catalog.ErrNoSuchTable
	}
	if err != nil {
		return nil, nil, err
	}
	file := r.Table.Parameters["metadata_location"]
	if !strings.EqualFold(r.Table.Parameters["table_type"], "iceberg") || file == "" {
		return nil, nil, lastingError{errors.New("it is not an Iceberg table")}
	}
	tbl, err := table.NewFromLocation(ctx, ident, file, io.LoadFSFunc(c.props, file), c)
	return tbl, &r.Table, err
}

func (c *glueCatalog) CreateTable(
	ctx context.Context, ident table.Identifier, schema *iceberg.Schema, opts ...catalog.CreateTableOpt,
) (*table.Table, error) {
	folder, err := c.folderOf(ctx, ident[0])
	if err != nil {
		return nil, err
	}
	if folder == "" && c.props["warehouse"] == "" {
		return nil, lastingError{configdef.Errorf("database %s has no location: set %s", ident[0],
			configdef.Ref("iceberg.catalog.warehouse"))}
	}
	folder = cmp.Or(folder, strings.TrimRight(c.props["warehouse"], "/")+"/"+ident[0]+".db")
	meta, file, err := writeFirstMetadata(ctx, c.props, folder, ident[1], schema, opts)
	if err != nil {
		return nil, err
	}
	entry := &glueTable{Name: ident[1], TableType: "EXTERNAL_TABLE"}
	entry.Parameters = map[string]string{"table_type": "ICEBERG"}
	entry.pointTo(meta, file)
	err = c.client.call(ctx, "CreateTable", map[string]any{"DatabaseName": ident[0], "TableInput": entry}, nil)
	if isAWS(err, "AlreadyExistsException") {
		err = catalog.ErrTableAlreadyExists
	}
	if err != nil {
		return nil, err
	}
	return c.LoadTable(ctx, ident)
}

func (c *glueCatalog) CommitTable(
	ctx context.Context, ident table.Identifier, needs []table.Requirement, updates []table.Update,
) (table.Metadata, string, error) {
	tbl, entry, err := c.load(ctx, ident)
	if err != nil {
		return nil, "", err
	}
	if entry.VersionID == "" {
		return nil, "", lastingError{errors.New("the table has no VersionId in Glue, so a commit could overwrite another")}
	}
	for _, need := range needs {
		if err := need.Validate(tbl.Metadata()); err != nil {
			return nil, "", fmt.Errorf("%w: %w", table.ErrCommitFailed, err)
		}
	}
	meta, err := table.UpdateTableMetadata(tbl.Metadata(), updates, tbl.MetadataLocation())
	if err != nil {
		return nil, "", err
	}
	digits, _, _ := strings.Cut(path.Base(tbl.MetadataLocation()), "-")
	number, _ := strconv.Atoi(digits) // only for people: the name also has a UUID
	file, err := writeMetadata(ctx, c.props, meta, number+1)
	if err != nil {
		return nil, "", err
	}
	version := entry.VersionID
	entry.VersionID, entry.Parameters["previous_metadata_location"] = "", tbl.MetadataLocation()
	entry.pointTo(meta, file)
	err = c.client.call(ctx, "UpdateTable", map[string]any{
		"DatabaseName": ident[0], "TableInput": entry, "VersionId": version,
		"SkipArchive": c.props.GetBool("glue.skip-archive", true), // Glue limits the versions of a table
	}, nil)
	if err != nil {
		return nil, "", err
	}
	return meta, file, nil
}

// pointTo sets the metadata file, and the columns that Glue's console shows. Readers take the
// columns from the file.
func (g *glueTable) pointTo(meta table.Metadata, file string) {
	if g.StorageDescriptor == nil {
		g.StorageDescriptor = map[string]any{}
	}
	comments := map[any]any{}
	old, _ := g.StorageDescriptor["Columns"].([]any)
	for _, column := range old {
		if column, ok := column.(map[string]any); ok {
			comments[column["Name"]] = column["Comment"]
		}
	}
	var columns []map[string]any
	for _, f := range meta.CurrentSchema().Fields() {
		column := map[string]any{"Name": f.Name, "Type": glueType(f.Type), "Parameters": map[string]string{
			"iceberg.field.id": strconv.Itoa(f.ID), "iceberg.field.optional": strconv.FormatBool(!f.Required),
			"iceberg.field.current": "true",
		}}
		if comment := comments[strings.ToLower(f.Name)]; comment != nil {
			column["Comment"] = comment
		}
		columns = append(columns, column)
	}
	g.Parameters["metadata_location"] = file
	g.StorageDescriptor["Location"], g.StorageDescriptor["Columns"] = meta.Location(), columns
}

func glueType(t iceberg.Type) string {
	switch t := t.(type) {
	case iceberg.BooleanType, iceberg.Int32Type, iceberg.Float32Type, iceberg.Float64Type, iceberg.DateType:
		return t.String()
	case iceberg.Int64Type:
		return "bigint"
	case iceberg.TimestampType, iceberg.TimestampTzType:
		return "timestamp"
	case iceberg.BinaryType, iceberg.FixedType:
		return "binary"
	case iceberg.DecimalType:
		return fmt.Sprintf("decimal(%d,%d)", t.Precision(), t.Scale())
	case *iceberg.ListType:
		return "array<" + glueType(t.Element) + ">"
	case *iceberg.MapType:
		return "map<" + glueType(t.KeyType) + "," + glueType(t.ValueType) + ">"
	case *iceberg.StructType:
		var fields []string
		for _, f := range t.FieldList {
			fields = append(fields, f.Name+":"+glueType(f.Type))
		}
		return "struct<" + strings.Join(fields, ",") + ">"
	}
	return "string"
}
