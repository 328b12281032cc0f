package sink

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/iceberg/lake"
)

// typeOfClass has the values of CatalogImpl.
var typeOfClass = map[string]string{
	"org.apache.iceberg.rest.RESTCatalog":     "rest",
	"org.apache.iceberg.jdbc.JdbcCatalog":     "jdbc",
	"org.apache.iceberg.hive.HiveCatalog":     "hive",
	"org.apache.iceberg.aws.glue.GlueCatalog": "glue",
	"org.apache.iceberg.hadoop.HadoopCatalog": "hadoop",
}

func catalogType(v configdef.Values) string {
	if v.IsSet(CatalogImpl) {
		return typeOfClass[v.String(CatalogImpl)]
	}
	return v.String(CatalogType)
}

// checkCatalog checks the keys that depend on the catalog's type.
func checkCatalog(v configdef.Values) (out []configdef.Problem) {
	if !v.OK(CatalogType) || v.Given()[CatalogImpl] != "" && !v.OK(CatalogImpl) {
		return nil
	}
	add := func(key, format string, args ...any) {
		out = append(out, configdef.Problem{Key: key, Message: key + " " + fmt.Sprintf(format, args...) + "."})
	}
	kind := catalogType(v)
	if v.IsSet(CatalogType) && v.String(CatalogType) != kind {
		add(CatalogImpl, "contradicts %s: set only one of them", CatalogType)
	}
	if v.OK(CatalogURI) && !strings.Contains(v.String(CatalogURI), "${") {
		switch err := lake.CheckURI(kind, v.String(CatalogURI)); {
		case err != nil && v.String(CatalogURI) == "":
			add(CatalogURI, "must be set: %v", err)
		case err != nil:
			add(CatalogURI, "is invalid: %v", err)
		}
	}
	// In Hive and Glue, a database may have its own folder.
	if v.OK(Warehouse) && v.String(Warehouse) == "" && (kind == "hadoop" || kind == "jdbc") {
		add(Warehouse, "must be set: the folder of the %s catalog's tables", kind)
	}
	if v.OK(PlainKeyIgnore) && v.Bool(PlainKeyIgnore) && v.Given()[PlainKeyColumn] != "" {
		add(PlainKeyIgnore, "cannot be combined with %s", PlainKeyColumn)
	}
	for _, c := range complaints(v) {
		if c.Refused {
			out = append(out, configdef.Problem{Key: c.key, Message: c.Property + " " + c.Reason + ".", Mentions: c.mentions})
		}
	}
	return out
}

// hadoopPrefix begins the keys that Apache's sink passes to Hadoop's libraries.
const hadoopPrefix = "iceberg.hadoop."

// complaint is a lake.Complaint whose Property is in the words of the connector's config.
type complaint struct {
	lake.Complaint
	key string
	// mentions has the key that Property names.
	mentions configdef.Mentions
}

// complaints returns the keys that the sink passes through and that do not work.
func complaints(v configdef.Values) (out []complaint) {
	for _, c := range lake.CheckProperties(catalogOf(v)) {
		key, name := catalogPrefix+c.Property, catalogPrefix+c.Property
		var mentions configdef.Mentions
		if _, given := v.Given()[key]; !given {
			key = CatalogURI
			name = mentions.Sprintf("The parameter %s of %s", strings.TrimPrefix(c.Property, "jdbc."),
				configdef.Ref(CatalogURI))
		}
		c.Property = name
		out = append(out, complaint{c, key, mentions})
	}
	for _, key := range slices.Sorted(maps.Keys(v.Given())) {
		c := lake.Complaint{Property: key}
		switch value := v.Given()[key]; {
		case value == "":
			continue
		case key == propertyPrefix+lake.EncryptionKey:
			c.Reason, c.Refused = "is not supported: use the store's encryption ("+catalogPrefix+"s3.sse.type)", true
		case strings.HasPrefix(key, hadoopPrefix):
			c.Reason = "has no effect, because the sink does not use Hadoop: use the keys " + catalogPrefix + "s3.*"
			c.Refused = lake.ConcernsSecurity(key, value)
		default:
			continue
		}
		out = append(out, complaint{Complaint: c, key: key})
	}
	return out
}

// reportConfig shows the keys without an effect in the status, and a warehouse that other readers cannot use.
func (t *task) reportConfig() {
	var findings []connectors.Finding
	for _, c := range complaints(t.v) {
		findings = append(findings, connectors.Finding{
			Code: connectors.CodeNoEffect, Message: c.Property + " " + c.Reason, Fix: "remove it",
		})
	}
	if folder := t.cat.EscapedWarehouse(); folder != "" {
		findings = append(findings, connectors.Finding{
			Code:    connectors.CodeInvalidConfig,
			Message: fmt.Sprintf("other readers cannot find the tables' files, because the path %q needs escapes", folder),
		}.WithFix("set %s to a path of ASCII letters and digits", configdef.Ref(Warehouse)))
	}
	t.tc.SetFindings("config", findings...)
}

// catalogOf returns the properties of the catalog, as Iceberg's libraries know them.
func catalogOf(v configdef.Values) map[string]string {
	props := map[string]string{}
	for name, value := range v.Given() {
		if name, ok := strings.CutPrefix(name, catalogPrefix); ok && value != "" {
			props[name] = value
		}
	}
	if props["type"] = catalogType(v); props["type"] == "jdbc" {
		props["name"] = v.String(CatalogName)
	}
	return props
}

// validate logs in to the catalog. Its message does not quote the URI, which may contain a password.
func validate(ctx context.Context, config map[string]string) []configdef.Problem {
	v, problems := spec.Parse(config)
	if len(problems) > 0 {
		return problems
	}
	cat, err := lake.Connect(ctx, catalogOf(v))
	if err == nil {
		defer cat.Close()
		err = cat.Look(ctx)
	}
	if err == nil {
		return nil
	}
	key := CatalogURI
	switch catalogType(v) {
	case "hadoop":
		key = Warehouse
	case "glue":
		key = CatalogType
	}
	return []configdef.Problem{configdef.UnusableBecause(key, "", err)}
}
