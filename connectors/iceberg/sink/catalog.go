package sink

import (
	"context"
	"fmt"
	"strings"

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
	// Without this check, the sink would silently write with another identity.
	if role := catalogPrefix + "client.assume-role.arn"; v.Given()[role] != "" {
		add(role, "is not supported: name the role in the node's AWS profile")
	}
	return out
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
	return []configdef.Problem{{Key: key, Message: fmt.Sprintf("Invalid value for configuration %s: %v", key, err)}}
}
