package mysqlcdc

import (
	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/endpoint"
	"github.com/millrace/millrace/internal/network/dbaccess"
)

func init() {
	e := endpoint.MySQL("mysql", "database.ssl.")
	e.Help += " Without a database, it copies all databases."
	e.UserKey, e.URLKeys = keyUser, []string{cdc.KeyHost, keyPort, keyUser, keyPassword}
	e.Managed, e.RecordKeys = endpoint.SourceManaged("table", cdc.KeyHost, keyPort), endpoint.SQLSourceRecordKeys
	e.Source = &connectors.SourceEndpoint{Config: pipelineConfig, ZeroDates: true}
	e.TunnelKey = dbaccess.TunnelKey
	connectors.RegisterEndpoint(e)
}

func pipelineConfig(r connectors.SourceRequest) map[string]string {
	c := endpoint.With(endpoint.SQLSourceKeys(r), map[string]string{keyDBInclude: r.Database, "cascade.mode": "reload"})
	if r.Exact {
		c["cascade.mode"], c[cdc.KeyKeyUpdates] = "describe", "update"
	}
	return c
}
