package lake

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/catalog"
	"github.com/apache/iceberg-go/catalog/glue"
	"github.com/apache/iceberg-go/io"
	"github.com/apache/iceberg-go/table"
	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	awsglue "github.com/aws/aws-sdk-go-v2/service/glue"
	"github.com/aws/aws-sdk-go-v2/service/glue/types"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"

	"github.com/millrace/millrace/connectors/configdef"
)

// glueCatalog is AWS Glue. The library's commit is a compare-and-swap: UpdateTable with the
// VersionId that it has read.
type glueCatalog struct {
	*glue.Catalog
	warehouse string
}

// connectGlue takes the key of Glue, or else the key that AWS's own tools find.
func connectGlue(ctx context.Context, props iceberg.Properties) (catalog.Catalog, error) {
	found, err := config.LoadDefaultConfig(ctx,
		config.WithRegion(cmp.Or(props[glue.Region], props[io.S3ClientRegion], props[io.S3Region])),
		config.WithHTTPClient(awshttp.NewBuildableClient().WithTimeout(time.Minute)))
	if err != nil {
		return nil, lastingError{err}
	}
	if found.Region == "" {
		return nil, lastingError{errors.New("the region of Glue is unknown: set iceberg.catalog.client.region")}
	}
	props[io.S3ClientRegion] = cmp.Or(props[io.S3ClientRegion], found.Region)
	// The library also passes the config to the client for S3, which must not get these options.
	found.ServiceOptions = append(found.ServiceOptions, func(_ string, options any) {
		o, ok := options.(*awsglue.Options)
		if !ok {
			return
		}
		o.Retryer = aws.NopRetryer{} // Table.Commit repeats a commit, after it has read the table again
		o.APIOptions = append(slices.Clip(o.APIOptions), keepDescription)
		if endpoint := props[glue.Endpoint]; endpoint != "" {
			o.BaseEndpoint = &endpoint
		}
		if key := props[glue.AccessKeyID]; key != "" {
			secret, token := props[glue.SecretAccessKey], props[glue.SessionToken]
			o.Credentials = credentials.NewStaticCredentialsProvider(key, secret, token)
		}
	})
	cat, err := glue.NewCatalog(glue.WithAwsConfig(found), glue.WithAwsProperties(glue.AwsProperties(props)))
	if err != nil {
		return nil, lastingError{err}
	}
	return &glueCatalog{cat, props["warehouse"]}, nil
}

// LoadTable implements catalog.Catalog.
func (c *glueCatalog) LoadTable(ctx context.Context, ident table.Identifier) (*table.Table, error) {
	tbl, err := c.Catalog.LoadTable(ctx, ident)
	// The library has no error value for views and other kinds of tables.
	if err != nil && strings.Contains(err.Error(), strings.Join(ident, ".")+" is not an ") {
		return nil, lastingError{errors.New("it is not an Iceberg table")}
	}
	return tbl, err
}

// CreateTable implements catalog.Catalog. The library would escape the table's name in the
// location, and its error for a missing warehouse names no key.
func (c *glueCatalog) CreateTable(
	ctx context.Context, ident table.Identifier, schema *iceberg.Schema, opts ...catalog.CreateTableOpt,
) (*table.Table, error) {
	database, err := c.LoadNamespaceProperties(ctx, ident[:1])
	if err != nil {
		return nil, err
	}
	folder := database[glue.PropsKeyLocation]
	if folder == "" && c.warehouse == "" {
		return nil, lastingError{configdef.Errorf("database %s has no location: set %s", ident[0],
			configdef.Ref("iceberg.catalog.warehouse"))}
	}
	folder = cmp.Or(folder, strings.TrimRight(c.warehouse, "/")+"/"+ident[0]+".db")
	location := catalog.WithLocation(strings.TrimRight(folder, "/") + "/" + ident[1])
	return c.Catalog.CreateTable(ctx, ident, schema, append(slices.Clip(opts), location)...)
}

// glueEntryKey is the context's key of the *types.Table that a commit has read.
type glueEntryKey struct{}

// CommitTable implements catalog.Catalog.
func (c *glueCatalog) CommitTable(
	ctx context.Context, ident table.Identifier, needs []table.Requirement, updates []table.Update,
) (table.Metadata, string, error) {
	return c.Catalog.CommitTable(context.WithValue(ctx, glueEntryKey{}, &types.Table{}), ident, needs, updates)
}

// keepDescription copies a table's description and owner from a commit's GetTable to its
// UpdateTable. That request replaces the whole entry, so the library would erase both.
func keepDescription(stack *middleware.Stack) error {
	keep := func(
		ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler,
	) (middleware.InitializeOutput, middleware.Metadata, error) {
		entry, committing := ctx.Value(glueEntryKey{}).(*types.Table)
		if update, ok := in.Parameters.(*awsglue.UpdateTableInput); ok && committing {
			update.TableInput.Description = cmp.Or(entry.Description, update.TableInput.Description)
			update.TableInput.Owner = entry.Owner
		}
		out, meta, err := next.HandleInitialize(ctx, in)
		if got, ok := out.Result.(*awsglue.GetTableOutput); ok && committing && got.Table != nil {
			*entry = *got.Table
		}
		return out, meta, err
	}
	return stack.Initialize.Add(middleware.InitializeMiddlewareFunc("KeepDescription", keep), middleware.Before)
}

// refusedByAWS reports whether Glue or S3 has refused a wrong key, a missing right or an invalid
// request.
func refusedByAWS(err error) bool {
	e, ok := errors.AsType[smithy.APIError](err)
	return ok && slices.Contains([]string{
		"AccessDeniedException", "UnrecognizedClientException", "InvalidInputException",
		"InvalidSignatureException", "AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch", "NoSuchBucket",
	}, e.ErrorCode())
}
