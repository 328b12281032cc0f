package auditsink

import (
	"strings"

	"github.com/millrace/millrace/connectors"
)

func init() {
	connectors.RegisterEndpoint(connectors.Endpoint{
		Class: "audit", WholeURL: true, OtherParams: connectors.ParamsChecked,
		Schemes: []connectors.Scheme{
			{Name: "audit", Local: true, Label: "Audit log"},
			{Name: "audit+postgres"},
			{Name: "audit+mysql"},
			{Name: "audit+mariadb"},
		},
		Example: "audit:///directory",
		Help:    "audit+postgres://user:password@host/database?table=NAME and audit+mysql:// write to a table.",
		Params:  []connectors.Param{{Names: "table", Key: Table}, {Names: "secret", Key: Secret}},
		Managed: map[string]string{Path: "url", URL: "url"}, URLKeys: []string{Path, URL, User, Password},
		Target: &connectors.TargetEndpoint{
			Events: true, OwnMessages: true, Config: pipelineConfig,
			NoReplay: "an audit log would record each change twice in its chain",
		},
	})
}

func pipelineConfig(r connectors.TargetRequest) map[string]string {
	if r.Scheme.Local {
		return map[string]string{Path: "/" + r.Path}
	}
	server := *r.Address
	server.Scheme.Name, server.User, server.Password = strings.TrimPrefix(r.Scheme.Name, "audit+"), "", ""
	return map[string]string{URL: server.URL(), User: r.User, Password: r.Password}
}
