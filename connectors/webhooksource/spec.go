package webhooksource

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
)

// The keys. What the http sink sends and this class checks has the same names there.
const (
	Listen        = "listen.address"
	Path          = "listen.path"
	Cert          = "https.ssl.cert"
	CertKey       = "https.ssl.key"
	ClientCA      = "https.ssl.client.ca"
	Topic         = "topic"
	Format        = "body.format"
	RecordKey     = "record.key.pointer"
	RecordHeaders = "record.headers"
	AuthType      = webclient.AuthType
	User          = webclient.User
	Password      = webclient.Password
	Bearer        = webclient.Bearer
	Secret        = "signature.secret"
	Scheme        = "signature.scheme"
	SignatureName = "signature.header"
	TimestampName = "signature.timestamp.header"
	SignatureAge  = "signature.max.age.ms"
	Idempotency   = "idempotency.header"
	Window        = "idempotency.window"
	RequestMax    = "request.max.bytes"
	PendingMax    = "max.pending.requests"
	PendingBytes  = "max.pending.bytes"
	AckTimeout    = "ack.timeout.ms"
)

const (
	groupListen = "Endpoint"
	groupRecord = "Records"
	groupTrust  = "Trust"
	groupLimits = "Limits"
)

// The forms of bodies.
const (
	formatSingle = "single"
	formatArray  = "array"
	formatLines  = "lines"
)

var rowEffects = configdef.RowEffects{
	Change: []string{Topic, Format, RecordKey, RecordHeaders, Idempotency},
	Stay: []string{
		Listen, Path, Cert, CertKey, ClientCA, "auth.type", "connection.user", "connection.password",
		"bearer.token", Secret, Scheme, SignatureName, TimestampName, SignatureAge, Window, RequestMax, PendingMax,
		PendingBytes, AckTimeout,
	},
}

var spec = configdef.New(
	configdef.Key{
		Name: Listen, Type: configdef.String, Required: true, Check: hostPort, Importance: configdef.High, Group: groupListen, Example: "0.0.0.0:8090",
		Doc: "Address to listen on, host:port, on the worker that runs the task. To give senders a fixed address, keep the task on one worker with placement.labels. Or put a load balancer in front of all workers, with GET of the path as its health check: only the worker with the task answers.",
	},
	configdef.Key{Name: Path, Type: configdef.String, Default: "/", Check: absolute, Importance: configdef.High, Group: groupListen, Example: "/hooks/orders", Doc: "Path of the requests. POST and PUT send records; GET and HEAD answer 200, for health checks."},
	configdef.Key{Name: Cert, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: groupListen, Doc: "PEM file with the listener's certificate. Empty: plain HTTP, which sends logins unencrypted. The connector reads it when the task starts."},
	configdef.Key{Name: CertKey, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: groupListen, DependsOn: []string{Cert}, Doc: "PEM file with the private key of https.ssl.cert."},
	configdef.Key{Name: ClientCA, Type: configdef.String, Default: "", Importance: configdef.Low, Group: groupListen, DependsOn: []string{Cert}, Doc: "PEM file with the certificate authorities for client certificates. Empty: senders need no certificate."},

	configdef.Key{Name: Topic, Type: configdef.String, Required: true, Importance: configdef.High, Group: groupRecord, Example: "orders", Doc: "Topic for the records."},
	configdef.Key{
		Name: Format, Type: configdef.String, Default: formatSingle, OneOf: []string{formatSingle, formatArray, formatLines}, Importance: configdef.High, Group: groupRecord,
		Doc: "Form of a request body. single: one JSON record. array: a JSON array of records. lines: one record per line.",
	},
	configdef.Key{Name: RecordKey, Type: configdef.String, Default: "", Check: webclient.CheckPointer, Importance: configdef.High, Group: groupRecord, Example: "/id", Doc: "JSON pointer (RFC 6901) to the value in a record that becomes its key. The connector rejects a request if one of its records lacks it. Empty: records have no key."},
	configdef.Key{Name: RecordHeaders, Type: configdef.List, Default: "", Importance: configdef.Medium, Group: groupRecord, Example: "X-GitHub-Event", Doc: "Request headers to copy into the headers of its records."},

	configdef.Key{Name: AuthType, Type: configdef.String, Default: "none", OneOf: []string{"none", "basic", "bearer"}, Importance: configdef.High, Group: groupTrust, Doc: "How senders log in. basic: connection.user and connection.password. bearer: bearer.token."},
	configdef.Key{Name: User, Type: configdef.String, Default: "", Importance: configdef.High, Group: groupTrust, DependsOn: []string{AuthType}, Doc: "User for auth.type=basic."},
	configdef.Key{Name: Password, Type: configdef.Password, Default: "", Importance: configdef.High, Group: groupTrust, DependsOn: []string{AuthType}, Doc: "Password for auth.type=basic."},
	configdef.Key{Name: Bearer, Type: configdef.Password, Default: "", Importance: configdef.High, Group: groupTrust, DependsOn: []string{AuthType}, Doc: "Token for auth.type=bearer."},
	configdef.Key{Name: Secret, Type: configdef.Password, Default: "", Importance: configdef.High, Group: groupTrust, Doc: "Secret for checking the signatures of requests. Empty: requests need no signature."},
	configdef.Key{
		Name: Scheme, Type: configdef.String, Default: schemeHeader,
		OneOf:      []string{schemeHeader, schemeStripe, schemeStandard},
		Importance: configdef.Medium, Group: groupTrust, DependsOn: []string{Secret},
		Doc: "Form of the signature. header: see signature.header and signature.timestamp.header. stripe: as Stripe signs. standard-webhooks: as in the Standard Webhooks specification, which Svix uses. The last two ignore both header keys, and set the default of idempotency.header.",
	},
	configdef.Key{
		Name:       SignatureName,
		Type:       configdef.String,
		Default:    "X-Millrace-Signature",
		Check:      headerName,
		Importance: configdef.Medium,
		Group:      groupTrust,
		DependsOn:  []string{Secret},
		Example:    "X-Hub-Signature-256",
		Doc:        "Header with the signature: the HMAC-SHA256 of timestamp, dot and body, as hexadecimal text (optionally after sha256=) or as base64.",
	},
	configdef.Key{
		Name:       TimestampName,
		Type:       configdef.String,
		Default:    "X-Millrace-Timestamp",
		Check:      headerName,
		Importance: configdef.Medium,
		Group:      groupTrust,
		DependsOn:  []string{Secret},
		Doc:        "Header with the timestamp, in seconds. Empty: the signature covers only the body, as GitHub's does; the connector then cannot reject replayed requests.",
	},
	configdef.Key{
		Name:       SignatureAge,
		Type:       configdef.Int,
		Default:    "300000",
		HasMin:     true,
		Min:        1,
		Importance: configdef.Low,
		Group:      groupTrust,
		DependsOn:  []string{TimestampName},
		Doc:        "Largest difference between a request's timestamp and the worker's clock, in milliseconds.",
	},
	configdef.Key{
		Name: Idempotency, Type: configdef.String, Default: "Idempotency-Key", Check: headerName, Importance: configdef.Medium, Group: groupTrust, Example: "X-GitHub-Delivery",
		Doc: "Header with a request's idempotency key. The connector answers a request with a recent key, but does not write it again. It writes all requests without the header. Empty: it writes all requests.",
	},
	configdef.Key{Name: Window, Type: configdef.Int, Default: "500", HasMin: true, Min: 1, HasMax: true, Max: 20000, Importance: configdef.Low, Group: groupTrust, DependsOn: []string{Idempotency}, Doc: "Number of idempotency keys to remember. Each takes 20 bytes in every stored offset."},

	configdef.Key{Name: RequestMax, Type: configdef.Int, Default: "1048576", HasMin: true, Min: 1, Importance: configdef.Medium, Group: groupLimits, Doc: "Largest body in bytes. The connector answers a larger one with 413."},
	configdef.Key{Name: PendingMax, Type: configdef.Int, Default: "1000", HasMin: true, Min: 1, Importance: configdef.Medium, Group: groupLimits, Doc: "Largest number of requests that wait for their response. The connector answers more with 429 and Retry-After."},
	configdef.Key{Name: PendingBytes, Type: configdef.Int, Default: "16777216", HasMin: true, Min: 1024, Importance: configdef.Medium, Group: groupLimits, Doc: "Largest total size of the bodies of waiting requests, in bytes. A body without Content-Length counts as request.max.bytes."},
	configdef.Key{Name: AckTimeout, Type: configdef.Int, Default: "10000", HasMin: true, Min: 1, Importance: configdef.Medium, Group: groupLimits, Doc: "Longest time in milliseconds that a request waits until its records are durable. After that, the connector answers with 503 and Retry-After; records that are already on their way may still be written."},
).Declare(rowEffects).Cross(together)

func init() {
	connectors.Register(connectors.Plugin{
		Class: "webhook", Kind: connectors.KindSource, Version: "1.0.0",
		Doc:  "Receives webhooks and writes them to a topic. It answers a sender when the records are durable.",
		Spec: spec, KeyConverter: "string", ValueConverter: "json", Validate: validate, CheckOffset: checkOffset, NewSource: func() connectors.SourceTask { return &source{} },
	})
}

func hostPort(text string) error {
	_, port, err := net.SplitHostPort(text)
	n, bad := strconv.ParseUint(port, 10, 16)
	if err != nil || bad != nil || n == 0 {
		return errors.New("the value does not have the form host:port, such as 0.0.0.0:8090")
	}
	return nil
}

func absolute(text string) error {
	if !strings.HasPrefix(text, "/") || strings.ContainsAny(text, "?#") {
		return errors.New("the value is not a path; a path starts with a slash and has no query")
	}
	return nil
}

func headerName(text string) error {
	if text != "" && !httpguts.ValidHeaderFieldName(text) {
		return errors.New("the value is not a valid header name")
	}
	return nil
}

func together(v configdef.Values) []configdef.Problem {
	var out []configdef.Problem
	need := func(key string, missing bool, whose string) {
		if v.OK(key) && missing {
			out = append(out, configdef.Problem{Key: key}.WithMessage("%s needs %s.", whose, configdef.Ref(key)))
		}
	}
	if v.OK(AuthType) {
		need(User, v.String(AuthType) == "basic" && v.String(User) == "", AuthType+"=basic")
		need(Password, v.String(AuthType) == "basic" && v.String(Password) == "", AuthType+"=basic")
		need(Bearer, v.String(AuthType) == "bearer" && v.String(Bearer) == "", AuthType+"=bearer")
	}
	need(SignatureName, v.String(Secret) != "" && v.String(SignatureName) == "", Secret)
	if secret := v.String(Secret); v.String(Scheme) == schemeStandard && secret != "" && !strings.Contains(secret, "${") {
		if _, err := standardKey(secret); err != nil {
			out = append(out, configdef.Unusable(Secret, "[hidden]", err.Error()+"."))
		}
	}
	need(CertKey, v.String(Cert) != "" && v.String(CertKey) == "", Cert)
	need(Cert, v.String(Cert) == "" && v.String(CertKey) != "", CertKey)
	need(Cert, v.String(Cert) == "" && v.String(ClientCA) != "", ClientCA)
	return out
}

// validate reads the certificates; the port is the business of the worker that gets the task.
func validate(_ context.Context, config map[string]string) []configdef.Problem {
	v, problems := spec.Parse(config)
	if len(problems) > 0 {
		return problems
	}
	if _, err := tlsOf(v); err != nil {
		return []configdef.Problem{configdef.Invalid(Cert, v.String(Cert), err.Error())}
	}
	return nil
}

// methods that bring records.
var methods = []string{http.MethodPost, http.MethodPut}
