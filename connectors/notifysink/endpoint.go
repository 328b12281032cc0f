package notifysink

import (
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/webclient"
)

// pipelineText is the text of a pipeline's notifications. Unlike the connector's default, it
// does not repeat the key, nor the title unless the message has several events.
const pipelineText = `{{for e in events}}{{if count > 1}}{{e.table}} {{e.op}} {{end}}` +
	`{{for k in e.keys}}{{k}}={{e.row[k]}} {{end}}` +
	`{{for c in e.changed}}{{if e.before[c] != null}}| {{c}}: {{e.before[c]}} → {{e.after[c]}} ` +
	`{{else if !(c in e.keys)}}| {{c}}: {{e.after[c]}} {{end}}{{end}}` + "\n{{end}}"

func init() {
	// A plan finds these keys by the class, so both endpoints list all.
	urlKeys := []string{SMTPHost, SMTPPort, webclient.URL}
	texts := []connectors.Param{{Names: "subject", Key: Title}, {Names: "text", Key: Template}}
	connectors.RegisterEndpoint(connectors.Endpoint{
		Class: "notify", WholeURL: true,
		Schemes: []connectors.Scheme{{Name: "smtp", Label: "Mail"}, {Name: "smtps"}},
		Example: "smtp://user:password@host/?to=sales@example.com&from=shop@example.com",
		Help:    "It uses STARTTLS, unless you add security=none. smtps:// uses TLS from the start.",
		Params: append([]connectors.Param{
			{Names: "to", Key: MailTo},
			{Names: "cc", Key: MailCc},
			{Names: "from", Key: MailFrom},
			{Names: "security", Key: SMTPSecurity},
		}, texts...),
		Managed: map[string]string{Channel: "url", SMTPHost: "url"}, URLKeys: urlKeys,
		Target: &connectors.TargetEndpoint{
			Events: true, Effects: true, OwnMessages: true, Config: mailConfig, Templates: templatesOf,
		},
	})
	schemes := []connectors.Scheme{{Name: "slack", Label: "Chat"}}
	for _, name := range slices.Sorted(maps.Keys(services)) {
		schemes = append(schemes, connectors.Scheme{Name: name + "+https"}, connectors.Scheme{Name: name + "+http"})
		if name != schemes[0].Name {
			schemes = append(schemes, connectors.Scheme{Name: name})
		}
	}
	connectors.RegisterEndpoint(connectors.Endpoint{
		Class: "notify", Schemes: schemes, WholeURL: true, SecretPath: true, OtherParams: connectors.ParamsOwn,
		Example: "slack://hooks.slack.com/services/PATH",
		Help: "It is the webhook's URL, with slack, teams, dingtalk, feishu, wecom or webhook in place of https. " +
			"In place of http, write slack+http and so on.",
		Managed: map[string]string{Channel: "url", webclient.URL: "url"}, URLKeys: urlKeys, Params: texts,
		Target: &connectors.TargetEndpoint{
			Events: true, Effects: true, OwnMessages: true, Config: chatConfig, Templates: templatesOf,
		},
	})
}

func mailConfig(r connectors.TargetRequest) map[string]string {
	c := map[string]string{
		Channel: "mail", SMTPHost: r.Host, SMTPPort: r.Port, MailFrom: "millrace@localhost", Template: pipelineText,
		webclient.User: r.User, webclient.Password: r.Password,
	}
	if strings.Contains(r.User, "@") {
		c[MailFrom] = r.User
	}
	if r.Scheme.Name == "smtps" {
		c[SMTPSecurity] = "tls"
	}
	return withTitle(c, r)
}

func chatConfig(r connectors.TargetRequest) map[string]string {
	channel, scheme, named := strings.Cut(r.Scheme.Name, "+")
	if !named {
		scheme = "https"
	}
	c := webclient.AddressKeys(r.Address, scheme)
	c[Channel], c[Template] = channel, pipelineText
	return withTitle(c, r)
}

// withTitle leaves the operation out of a report's title. It is always an update.
func withTitle(c map[string]string, r connectors.TargetRequest) map[string]string {
	if r.Reports {
		c[Title] = "{{table}}"
	}
	return c
}
