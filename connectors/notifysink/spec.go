package notifysink

import (
	"context"
	"errors"
	"fmt"
	"net/mail"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
)

// The class's own keys; those of requests and their logins are in webclient.
const (
	Channel      = "channel"
	Secret       = "signature.secret"
	SMTPHost     = "smtp.host"
	SMTPPort     = "smtp.port"
	SMTPSecurity = "smtp.security"
	MailFrom     = "mail.from"
	MailTo       = "mail.to"
	MailCc       = "mail.cc"
	Title        = "message.title"
	Template     = "message.template"
	Format       = "message.format"
	Mention      = "message.mention"
	Body         = "webhook.body"
	Success      = "webhook.success.regex"
	Condition    = "condition"
	MaxAge       = "event.max.age.ms"
	QuietKey     = "dedup.key"
	QuietWindow  = "dedup.window.ms"
	Digest       = "digest.mode"
	DigestMax    = "digest.max.events"
	RatePerMin   = "rate.limit.messages.per.minute"
)

// The ways to say Digest.
const (
	digestNever  = "never"
	digestBusy   = "busy"
	digestAlways = "always"
)

const (
	groupMail    = "Mail"
	groupMessage = "Message"
	groupWhen    = "When"
)

var rowEffects = configdef.RowEffects{
	Change: []string{
		Channel, "http.api.url", MailFrom, MailTo, MailCc, Title, Template, Format, Mention, Body, Condition,
		MaxAge, QuietKey, QuietWindow, Digest, DigestMax,
	},
	Stay: []string{
		Secret, SMTPHost, SMTPPort, SMTPSecurity, Success, RatePerMin, "rate.limit.requests.per.second",
	},
}

var spec = configdef.New(
	configdef.Key{
		Name: Channel, Type: configdef.String, Required: true, Example: "slack", OneOf: channels(), Importance: configdef.High, Group: webclient.GroupEndpoint,
		Doc: "Service that delivers the messages: mail; the robots of dingtalk, feishu (also Lark) and wecom; slack; teams (a webhook of its workflows); or webhook, for any other HTTP service, such as gateways for text messages and phone calls.",
	},
	configdef.Key{
		Name: webclient.URL, Type: configdef.Password, Default: "", Check: checkURL, Importance: configdef.High, Group: webclient.GroupEndpoint, Width: configdef.WidthLong, Begin: true, Example: "${env:ROBOT_URL}",
		Doc: "URL of the robot or webhook, as the service shows it. Everybody who knows it can send messages, so Millrace treats it as a secret. Needed for all channels except mail.",
	},
	configdef.Key{
		Name: Secret, Type: configdef.Password, Default: "", Importance: configdef.High, Group: webclient.GroupEndpoint,
		Doc: "Secret for signing messages: DingTalk's additional signature, or Feishu's signature verification. A webhook gets the headers X-Millrace-Signature and X-Millrace-Timestamp, as from the http sink. Empty: messages are not signed.",
	},
	configdef.Key{Name: SMTPHost, Type: configdef.String, Default: "", Importance: configdef.High, Group: groupMail, Example: "smtp.example.com", Doc: "Mail server. The login is connection.user and connection.password; https.ssl.ca also applies to the server's certificate."},
	configdef.Key{Name: SMTPPort, Type: configdef.Int, Default: "0", HasMin: true, HasMax: true, Max: 65535, Importance: configdef.Medium, Group: groupMail, Doc: "Port of the mail server; 0: 587, 465 or 25, according to smtp.security."},
	configdef.Key{
		Name: SMTPSecurity, Type: configdef.String, Default: "starttls", OneOf: []string{"starttls", "tls", "none"}, Importance: configdef.Medium, Group: groupMail,
		Doc: "Encryption of the connection. starttls: required after the greeting. tls: from the start. none: no encryption, which also forbids a login.",
	},
	configdef.Key{Name: MailFrom, Type: configdef.String, Default: "", Check: addresses, Importance: configdef.High, Group: groupMail, Example: "Millrace <alerts@example.com>", Doc: "Sender of the mail."},
	configdef.Key{
		Name: MailTo, Type: configdef.String, Default: "", Check: addressesOrTemplate, Importance: configdef.High,
		Group: groupMail, Example: "ops@example.com, dba@example.com",
		Doc: "Recipients of the mail, separated by commas. Or a template such as {{row.email}}, whose result must be one " +
			"plain address.",
	},
	configdef.Key{Name: MailCc, Type: configdef.String, Default: "", Check: addresses, Importance: configdef.Low, Group: groupMail, Doc: "Recipients of a copy, separated by commas."},

	configdef.Key{
		Name: Title, Type: configdef.String, Default: "{{table}}: {{op}}", Importance: configdef.Medium, Group: groupMessage, Width: configdef.WidthLong,
		Doc: "Template of a mail's subject or a message's title, in one line. A message with several events has the title of the first one, and how many more follow. Empty: none.",
	},
	configdef.Key{
		Name: Template, Type: configdef.String, Importance: configdef.High, Group: groupMessage, Width: configdef.WidthLong, Example: "Order {{row.id}} is {{row.status}}",
		Default: `{{table}} {{op}}{{for k in keys}} {{k}}={{row[k]}}{{end}}{{for c in changed}}, {{c}}: {{if before[c] != null}}{{before[c]}} → {{end}}{{after[c]}}{{end}}`,
		Doc:     "Template of the text for an event: text with CEL expressions, such as {{row.id}}, {{if row.total > 100}}…{{else}}…{{end}} and {{for c in changed}}…{{end}}. docs/reference/expressions.md lists the variables. A message with several events repeats the text for each, unless the template uses events or count.",
	},
	configdef.Key{
		Name: Format, Type: configdef.String, Default: "text", OneOf: []string{"text", "markdown", "html"}, Importance: configdef.Medium, Group: groupMessage,
		Doc: "Format of the text. text: plain. markdown: in the service's own dialect. html: only for mail. Values of rows are escaped, so that they cannot add links or mentions, unless the template uses raw(…).",
	},
	configdef.Key{
		Name:       Mention,
		Type:       configdef.List,
		Default:    "",
		Importance: configdef.Low,
		Group:      groupMessage,
		Example:    "all, 13800000000",
		Doc:        `People whom a message mentions in DingTalk or WeCom: phone numbers, user ids, or all; in WeCom's markdown only ids. For Slack's markdown and Feishu, put mentions into the template: <!channel>, <at user_id="all"></at>.`,
	},
	configdef.Key{
		Name: Body, Type: configdef.String, Default: `{"title":{{title}},"text":{{text}},"events":{{events}}}`, Importance: configdef.Medium, Group: groupMessage, Width: configdef.WidthLong,
		Example: `{"to":"+15550100","body":{{text}}}`,
		Doc:     "Template of the whole request for channel=webhook. It has the variables of message.template, and its results as text and title. Values are escaped for the request's Content-Type, which headers sets (default JSON). If it uses a variable of a single event, such as row, each event gets its own request.",
	},
	configdef.Key{Name: Success, Type: configdef.String, Default: "", Check: pattern, Importance: configdef.Low, Group: groupMessage, Example: `"code":\s*"?OK`, Doc: "Regular expression that a response must match for channel=webhook, for gateways that answer 200 to rejected messages. Empty: only the status counts."},

	configdef.Key{
		Name: Condition, Type: configdef.String, Default: "", Importance: configdef.High, Group: groupWhen, Width: configdef.WidthLong, Example: `op != "delete" && row.total > 1000`,
		Doc: "CEL expression; the sink only reports events for which it is true. Variables: op (create, update, delete, read, truncate, ddl), database, table, topic, before, after, row (after, or before for a delete) and changed, the names of the changed columns. As in SQL, a comparison with null is not true.",
	},
	configdef.Key{Name: MaxAge, Type: configdef.Long, Default: "0", HasMin: true, Importance: configdef.Medium, Group: groupWhen, Doc: "Largest age of an event in milliseconds; the sink does not report older ones. This avoids old messages after an outage, or when a connector starts at the beginning of a topic. 0: no limit."},
	configdef.Key{
		Name: QuietKey, Type: configdef.String, Default: "", Importance: configdef.High, Group: groupWhen, Width: configdef.WidthLong, Example: "{{table}} {{row.id}}",
		Doc: "Template of a key that identifies repeated events. After a message, the sink skips events with the same key for dedup.window.ms. Empty: it reports every event.",
	},
	configdef.Key{Name: QuietWindow, Type: configdef.Long, Default: "3600000", HasMin: true, Min: 1, Importance: configdef.Medium, Group: groupWhen, DependsOn: []string{QuietKey}, Doc: "Time in milliseconds after a message in which the sink skips events with the same dedup.key. It continues after a restart. The sink remembers the last 100,000 keys."},
	configdef.Key{
		Name: Digest, Type: configdef.String, Default: digestBusy, OneOf: []string{digestNever, digestBusy, digestAlways}, Importance: configdef.High, Group: groupWhen,
		Doc: "When one message reports several events. always: all events within linger.ms. busy: only events that had to wait for the rate limit. never: each event gets its own message.",
	},
	configdef.Key{Name: DigestMax, Type: configdef.Int, Default: "50", HasMin: true, Min: 1, Importance: configdef.Medium, Group: groupWhen, DependsOn: []string{Digest}, Doc: "Largest number of events in one message. A message has fewer if its text would be too long for the service."},
	configdef.Key{
		Name: RatePerMin, Type: configdef.Int, NoDefault: true, HasMin: true, Importance: configdef.Medium, Group: groupWhen,
		Doc: "Largest number of messages in any minute; 0: no limit. Not set: the service's own limit, which is 20 for dingtalk and wecom, 100 (and 5 a second) for feishu, 1 a second for slack and 4 a second for teams. Mail through Microsoft 365 or Gmail gets an even share of the daily quota every 10 minutes. Other mail servers and webhook have no limit.",
	},
	// Requests are limited as messages are.
	configdef.Key{Name: webclient.Rate, Type: configdef.Double, Default: "0", Hidden: true, Doc: "See " + RatePerMin + "."},
).Declare(rowEffects).With(webclient.Spec(webclient.Defaults{Redirects: "never", ResponseMax: "65536"})).
	Cross(together).Cross(sound)

func init() {
	connectors.Register(connectors.Plugin{
		Class: "notify", Kind: connectors.KindSink, Version: "1.0.0", Rows: true,
		Doc:  "Notifies people of changes by mail, in DingTalk, Feishu, WeCom, Slack or Teams, or through a gateway's webhook. It supports templates, conditions, digests and rate limits, and repeats no message after a restart.",
		Spec: spec, Validate: validate, NewSink: func() connectors.SinkTask { return &task{} },
		// One task, whatever tasks.max is: the limits are the robot's.
		Plan: func(_ context.Context, q connectors.PlanRequest) ([]map[string]string, error) {
			return []map[string]string{q.Raw}, nil
		},
	})
}

func checkURL(text string) error {
	if text == "" || strings.Contains(text, "${") || strings.HasPrefix(text, "http://") || strings.HasPrefix(text, "https://") {
		return nil
	}
	return errors.New("the URL does not have the form https://host/path")
}

func addressesOrTemplate(text string) error {
	if isAddressTemplate(text) { // compile checks it
		return nil
	}
	return addresses(text)
}

func addresses(text string) error {
	if text == "" || strings.Contains(text, "${") {
		return nil
	}
	if _, err := mail.ParseAddressList(text); err != nil {
		return errors.New("the value is not a list of mail addresses; write ops@example.com, Name <name@example.com>")
	}
	return nil
}

func pattern(text string) error {
	_, err := regexp.Compile(text)
	return err
}

// together looks at what the keys say to each other.
func together(v configdef.Values) (out []configdef.Problem) {
	channel := v.String(Channel)
	if !v.OK(Channel) {
		return nil
	}
	subject := Channel + "=" + channel
	if channel == "mail" {
		subject = "Mail"
	}
	need := func(keys ...string) {
		for _, k := range keys {
			if v.OK(k) && v.String(k) == "" {
				out = append(out, configdef.Problem{Key: k}.WithMessage("%s needs %s.", subject, configdef.Ref(k)))
			}
		}
	}
	if channel != "mail" {
		need(webclient.URL)
		if v.String(Format) == "html" {
			cause := fmt.Sprintf("only mail supports it; %s supports text and markdown", channel)
			out = append(out, configdef.Invalid(Format, "html", cause))
		}
		return out
	}
	need(SMTPHost, MailFrom, MailTo)
	if v.String(SMTPSecurity) == "none" && v.String(webclient.User) != "" {
		cause := configdef.Errorf("the password of %s would be sent unencrypted; use starttls or tls",
			configdef.Ref(webclient.User))
		out = append(out, configdef.InvalidBecause(SMTPSecurity, "none", cause))
	}
	return out
}

// sound looks at the expressions.
func sound(v configdef.Values) []configdef.Problem {
	_, problems := compile(v)
	return problems
}

// validate reaches for the service, without a message.
func validate(ctx context.Context, config map[string]string) []configdef.Problem {
	v, problems := spec.Parse(config)
	if len(problems) > 0 {
		return problems
	}
	if err := unheard(v); err != nil { // a connector of before goes on, and warns
		return []configdef.Problem{configdef.Invalid(Mention, v.Given()[Mention], err.Error())}
	}
	if v.String(Channel) != "mail" {
		return webclient.Check(ctx, v)
	}
	m, err := newMail(v)
	if err == nil {
		err = m.check(ctx)
	}
	if err == nil {
		return nil
	}
	key := SMTPHost
	if f, ok := errors.AsType[*failure](err); ok && f.login {
		key = webclient.Password
	}
	shown := v.String(key)
	if v.Secret(key) {
		shown = "[hidden]"
	}
	return []configdef.Problem{configdef.InvalidBecause(key, shown, err)}
}

func channels() []string {
	out := []string{"mail"}
	for name := range services {
		out = append(out, name)
	}
	slices.Sort(out)
	return out
}
