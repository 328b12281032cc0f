package webhooksource

import (
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/endpoint"
)

func init() {
	connectors.RegisterEndpoint(connectors.Endpoint{
		Class: "webhook", WholeURL: true, Normalize: warnOfNoLogin,
		Schemes: []connectors.Scheme{{Name: "webhook", Port: "8090", Label: "Webhook"}},
		Example: "webhook://user:password@0.0.0.0:8090/orders?table.key=id",
		Help:    "The worker listens at this address. Senders log in with the user and the password.",
		Managed: map[string]string{Listen: "url", Path: "url", Topic: "table", RecordKey: "key"},
		URLKeys: []string{Listen, Path},
		Source:  &connectors.SourceEndpoint{Config: pipelineConfig, Records: true},
	})
}

func warnOfNoLogin(a *connectors.Address, config map[string]string) ([]connectors.Finding, error) {
	if a.User != "" || !endpoint.HasDefault(config, AuthType, "none") || config[Secret]+config[ClientCA] != "" {
		return nil, nil
	}
	return []connectors.Finding{connectors.Finding{
		Code: connectors.CodeServerSetting, Message: "Anybody who reaches the webhook's port can write rows.",
	}.WithFix("Add user:password@ to the URL, or set %s.", configdef.Ref(Secret))}, nil
}

func pipelineConfig(r connectors.SourceRequest) map[string]string {
	server := connectors.Address{Host: r.Host, Port: r.PortOrDefault()} // its URL knows IPv6 and references
	c := map[string]string{
		Listen: strings.TrimPrefix(server.URL(), "://"), Path: "/" + r.Path, User: r.User, Password: r.Password,
	}
	if r.User != "" {
		c[AuthType] = "basic"
	}
	return endpoint.RecordKeys(c, r, r.Path)
}
