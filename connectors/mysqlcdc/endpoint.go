package mysqlcdc

import (
	"cmp"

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
	e.Source = &connectors.SourceEndpoint{Config: pipelineConfig, ZeroDates: true, NumbersEnums: true}
	e.TunnelKey = dbaccess.TunnelKey
	connectors.RegisterEndpoint(e)
}

func pipelineConfig(r connectors.SourceRequest) map[string]string {
	c := endpoint.With(endpoint.SQLSourceKeys(r), map[string]string{keyDBInclude: r.Database})
	c[cascadeKey.Name] = cmp.Or(c[cascadeKey.Name], cascadeDescribe)
	if c[cascadeKey.Name] == cascadeDescribe && !r.Complete { // the sinks must tell a new key from a delete
		c[cdc.KeyKeyUpdates] = "update"
	}
	return c
}
