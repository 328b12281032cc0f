package lake

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/catalog"
	_ "github.com/apache/iceberg-go/catalog/hadoop" // registers its type
	"github.com/apache/iceberg-go/catalog/rest"
	"github.com/apache/iceberg-go/io"
	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors/configdef"
)

// Catalog knows where tables are. It is safe for concurrent use.
type Catalog struct {
	catalog.Catalog
	props *map[string]string // a pointer keeps the type comparable
}

func (c *Catalog) properties() map[string]string {
	if c.props == nil {
		return nil
	}
	return *c.props
}

// Connect makes a client of a catalog. props are Iceberg's: type, uri, warehouse, and so on. A JDBC
// catalog also needs its name there. Errors never contain the password of the URI.
func Connect(ctx context.Context, props map[string]string) (*Catalog, error) {
	props = storeProperties(props)
	if strings.HasPrefix(props["warehouse"], libraryScheme+":") {
		defaultRegion(props)
	}
	if w := props["warehouse"]; props["type"] != "rest" && w != "" && !strings.Contains(w, ":/") {
		props["warehouse"] = (&url.URL{Scheme: "file", Path: w}).String()
	}
	cat, err := connect(ctx, props)
	if err != nil {
		return nil, fmt.Errorf("cannot connect to the catalog: %w", err)
	}
	return &Catalog{cat, &props}, nil
}

func connect(ctx context.Context, props iceberg.Properties) (catalog.Catalog, error) {
	if err := CheckURI(props["type"], props["uri"]); err != nil {
		return nil, lastingError{err}
	}
	if err := checkScheme(props["warehouse"], props); err != nil {
		return nil, lastingError{err}
	}
	switch props["type"] {
	case "rest":
		return connectREST(ctx, props)
	case "jdbc":
		return connectJDBC(ctx, props)
	case "hive":
		return connectHive(props)
	case "glue":
		return connectGlue(ctx, props)
	}
	// The name keeps a file of the library's own, ~/.iceberg-go.yaml, from having a say.
	return catalog.Load(ctx, "millrace", props)
}

// CheckURI returns an error if a type of catalog cannot use a URI. The error does not quote the URI.
func CheckURI(kind, uri string) (err error) {
	switch kind {
	case "jdbc":
		_, err = parseJDBC(uri)
	case "hive":
		_, err = parseMetastores(uri)
	case "rest":
		if _, ok := parseURL(uri, "http", "https"); !ok {
			err = errors.New("the URI must have the form https://host:port/path")
		}
	}
	return err
}

// parseURL parses a URL with a host and one of the schemes. It drops the parser's error, which
// quotes the password. An @ in the path is the end of a password with an unescaped slash.
func parseURL(text string, schemes ...string) (*url.URL, bool) {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || !slices.Contains(schemes, u.Scheme) {
		return nil, false
	}
	_, port, _ := strings.Cut(u.Host, ":")
	cut := u.User == nil && port != "" && strings.Contains(u.EscapedPath()+u.Fragment, "@")
	return u, !cut
}

// Look returns an error if the catalog does not answer, or refuses the login. It changes nothing.
func (c *Catalog) Look(ctx context.Context) error {
	if j, ok := c.Catalog.(*jdbcCatalog); ok {
		return j.db.PingContext(ctx)
	}
	_, err := c.ListNamespaces(ctx, nil)
	if errors.Is(err, fs.ErrNotExist) { // a folder that is yet to be made
		return nil
	}
	return err
}

// Prepare is Look for writers: it also creates the missing tables of a JDBC catalog.
func (c *Catalog) Prepare(ctx context.Context) error {
	if folder := c.EscapedWarehouse(); folder != "" { // see literalPath
		if err := os.MkdirAll(folder, 0o755); err != nil {
			return fmt.Errorf("cannot create the warehouse: %w", err)
		}
	}
	if j, ok := c.Catalog.(*jdbcCatalog); ok {
		return j.createOwnTables(ctx)
	}
	return c.Look(ctx)
}

// EscapedWarehouse returns the warehouse if it is a local folder whose path has escapes in the tables'
// metadata. Other readers do not find the files of such tables.
func (c *Catalog) EscapedWarehouse() string {
	u, err := url.Parse(c.properties()["warehouse"])
	if err != nil || c.properties()["type"] == "rest" || u.Scheme != "file" || u.EscapedPath() == u.Path {
		return ""
	}
	return u.Path
}

// EncryptionKey is the property of tables whose files the writer must encrypt.
const EncryptionKey = "encryption.key-id"

// LoadTable implements catalog.Catalog.
func (c *Catalog) LoadTable(ctx context.Context, ident table.Identifier) (*table.Table, error) {
	if kind := c.CatalogType(); (kind == catalog.Hive || kind == catalog.Glue) && len(ident) != 2 {
		return nil, lastingError{configdef.Errorf("names in a %s catalog must be database.table: change %s", kind,
			configdef.Ref("table.name.format"))}
	}
	tbl, err := c.Catalog.LoadTable(ctx, ident)
	if err != nil && strings.Contains(err.Error(), "invalid table name") { // SeaweedFS sends it with status 500
		return nil, fmt.Errorf("%w: give the table another name with a route: %w", catalog.ErrInvalidIdentifier, err)
	}
	if err != nil {
		return nil, err
	}
	if tbl.Properties()[EncryptionKey] != "" {
		return nil, lastingError{fmt.Errorf("the table has the property %s, but the sink cannot encrypt files: use the store's encryption (iceberg.catalog.s3.sse.type)", EncryptionKey)}
	}
	if err := checkScheme(tbl.Location(), c.properties()); err != nil {
		return nil, lastingError{err}
	}
	return tbl, nil
}

// Close frees the client.
func (c *Catalog) Close() error {
	if closer, ok := c.Catalog.(catalog.Closer); ok {
		return closer.Close()
	}
	return nil
}

// lastingError is an error that no retry mends.
type lastingError struct{ error }

func (e lastingError) Unwrap() error { return e.error }

// Passes reports whether an error may pass by itself, as when a server is away.
func Passes(err error) bool {
	for _, lasting := range []error{
		rest.ErrUnauthorized, rest.ErrForbidden, rest.ErrBadRequest,
		fs.ErrPermission, iceberg.ErrInvalidSchema, iceberg.ErrInvalidArgument, catalog.ErrCatalogNotFound,
		catalog.ErrInvalidIdentifier, io.ErrIOSchemeNotFound, ErrFenced,
	} {
		if errors.Is(err, lasting) {
			return false
		}
	}
	return !errors.As(err, &lastingError{}) && !refusedLogin(err) &&
		!refusedByDatabase(err) && !refusedByAWS(err) && !refusedByHive(err)
}
