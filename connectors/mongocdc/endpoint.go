package mongocdc

import (
	"cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/endpoint"
)

func init() {
	e := endpoint.MongoDB("mongodb", connectors.Param{
		Names: "readPreference readPreferenceTags readConcernLevel maxStalenessSeconds", Keep: true,
		Ignored: "Millrace reads majority-committed data from the primary",
	})
	e.Help += " A copy has the columns _id and doc."
	e.Managed, e.RecordKeys = endpoint.SourceManaged("collection"), []string{keyTombstones}
	e.Source = &connectors.SourceEndpoint{
		Config: pipelineConfig, Documents: true,
		ReadsLater: func(config map[string]string) bool { return config[keyUpdateType] != "post_image" },
	}
	connectors.RegisterEndpoint(e)
}

func pipelineConfig(r connectors.SourceRequest) map[string]string {
	c := endpoint.With(endpoint.SourceKeys(r, "collection"), map[string]string{
		keyURI: endpoint.MongoURI(r.Address), keyUser: r.User, keyPassword: r.Password,
	})
	if r.Path != "" {
		c[keyScope], c[keyTarget] = "database", r.Path
	}
	if r.User != "" && r.Scheme.Name == "mongodb" { // mongodb+srv gets it from DNS
		c[keyAuthSource] = cmp.Or(r.Params["authSource"], r.Path)
	}
	return c
}
