package webclient

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/millrace/millrace/connectors/configdef"
)

// The keys. They are those of Confluent's HTTP connectors where they mean the same.
const (
	URL             = "http.api.url"
	Headers         = "headers"
	HeaderSeparator = "header.separator"
	AuthType        = "auth.type"
	User            = "connection.user"
	Password        = "connection.password"
	Bearer          = "bearer.token"
	TokenURL        = "oauth2.token.url"
	ClientID        = "oauth2.client.id"
	ClientSecret    = "oauth2.client.secret"
	ClientScope     = "oauth2.client.scope"
	ClientAuthMode  = "oauth2.client.auth.mode"
	SSLCA           = "https.ssl.ca"
	SSLCert         = "https.ssl.cert"
	SSLKey          = "https.ssl.key"
	ProxyHost       = "http.proxy.host"
	ProxyPort       = "http.proxy.port"
	ProxyUser       = "http.proxy.user"
	ProxyPassword   = "http.proxy.password"
	ConnectTimeout  = "http.connect.timeout.ms"
	RequestTimeout  = "http.request.timeout.ms"
	ResponseMax     = "response.max.bytes"
	Redirects       = "http.redirects"
	Rate            = "rate.limit.requests.per.second"
	MaxRetries      = "max.retries"
	Backoff         = "retry.backoff.ms"
	BackoffMax      = "retry.backoff.max.ms"
	RetryAfterMax   = "retry.after.max.ms"
	RetryOn         = "retry.on.status.codes"
)

// The groups of a form.
const (
	GroupEndpoint = "Endpoint"
	groupLogin    = "Login"
	groupTLS      = "TLS and proxy"
	groupLimits   = "Timeouts and limits"
	GroupRetry    = "Retries"
)

var rowEffects = configdef.RowEffects{
	Change: []string{URL, Headers, HeaderSeparator},
	Stay: []string{
		Redirects, AuthType, User, Password, Bearer, TokenURL, ClientID, ClientSecret, ClientScope, ClientAuthMode,
		SSLCA, SSLCert, SSLKey, ProxyHost, ProxyPort, ProxyUser, ProxyPassword, ConnectTimeout, RequestTimeout,
		ResponseMax, Rate, MaxRetries, Backoff, BackoffMax, RetryAfterMax, RetryOn,
	},
}

// Defaults are those that differ between connectors.
type Defaults struct {
	// Redirects is never or same-host; ResponseMax is in bytes.
	Redirects, ResponseMax string
	// RetryAfterMax is in milliseconds; empty: a minute.
	RetryAfterMax string
	// Example is an endpoint, and Doc what else is to be said of it.
	Example, Doc string
}

// Spec is the keys that every connector over HTTP has.
func Spec(d Defaults) *configdef.Spec {
	return configdef.New(
		configdef.Key{
			Name: URL, Type: configdef.String, Required: true, Check: checkURL, Importance: configdef.High, Group: GroupEndpoint, Width: configdef.WidthLong, Example: d.Example,
			Doc: "URL of the endpoint, http:// or https://. It must not contain a login: use auth.type and its keys." + d.Doc,
		},
		configdef.Key{
			Name: Headers, Type: configdef.Password, Default: "", Importance: configdef.Medium, Group: GroupEndpoint, Width: configdef.WidthLong, Example: "X-Api-Key:${env:API_KEY}|X-Tenant:shop",
			Doc: "Headers of each request, as name:value, separated by header.separator.",
		},
		configdef.Key{
			Name: HeaderSeparator, Type: configdef.String, Default: "|", Importance: configdef.Low,
			Group: GroupEndpoint, Doc: "Separator between two headers.",
		},
		configdef.Key{
			Name: Redirects, Type: configdef.String, Default: d.Redirects, OneOf: []string{"never", "same-host"}, Importance: configdef.Low, Group: GroupEndpoint,
			Doc: "Whether to follow redirects. same-host: up to ten, to the same scheme, host and port only, so that logins and signatures go nowhere else. It follows 301, 302 and 303 only for GET, because these drop the body of other requests. All other redirects are errors.",
		},

		configdef.Key{
			Name: AuthType, Type: configdef.String, Default: "none", OneOf: []string{"none", "basic", "bearer", "oauth2"}, Importance: configdef.High, Group: groupLogin, Width: configdef.WidthShort,
			Doc: "How to log in. basic: connection.user and connection.password. bearer: bearer.token. oauth2: client credentials (RFC 6749, 4.4); the connector gets a token from oauth2.token.url, uses it until it expires, and gets a new one when the endpoint answers 401 or 403. A client certificate (https.ssl.cert) can be combined with each of them.",
		},
		configdef.Key{Name: User, Type: configdef.String, Default: "", Importance: configdef.High, Group: groupLogin, DependsOn: []string{AuthType}, Doc: "User for auth.type=basic."},
		configdef.Key{Name: Password, Type: configdef.Password, Default: "", Importance: configdef.High, Group: groupLogin, DependsOn: []string{AuthType}, Doc: "Password for auth.type=basic."},
		configdef.Key{Name: Bearer, Type: configdef.Password, Default: "", Importance: configdef.High, Group: groupLogin, DependsOn: []string{AuthType}, Doc: "Token for auth.type=bearer."},
		configdef.Key{
			Name: TokenURL, Type: configdef.String, Default: "", Check: optionalURL, Importance: configdef.High, Group: groupLogin, Width: configdef.WidthLong, DependsOn: []string{AuthType}, Example: "https://login.example.com/oauth2/token",
			Doc: "URL that issues tokens for auth.type=oauth2.",
		},
		configdef.Key{Name: ClientID, Type: configdef.String, Default: "", Importance: configdef.High, Group: groupLogin, DependsOn: []string{AuthType}, Doc: "Client id for oauth2.token.url."},
		configdef.Key{Name: ClientSecret, Type: configdef.Password, Default: "", Importance: configdef.High, Group: groupLogin, DependsOn: []string{AuthType}, Doc: "Client secret for oauth2.token.url."},
		configdef.Key{Name: ClientScope, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: groupLogin, DependsOn: []string{AuthType}, Doc: "Scopes to request, separated by spaces."},
		configdef.Key{
			Name: ClientAuthMode, Type: configdef.String, Default: "header", OneOf: []string{"header", "url"}, Importance: configdef.Low, Group: groupLogin, DependsOn: []string{AuthType},
			Doc: "How client id and secret go to oauth2.token.url. header: as basic authentication. url: as fields of the form.",
		},

		configdef.Key{Name: SSLCA, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: groupTLS, Doc: "PEM file with the certificate authorities to trust. Empty: those of the system."},
		configdef.Key{Name: SSLCert, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: groupTLS, Doc: "PEM file with the connector's own certificate, for endpoints that require one. The connector reads it again when it changes. Needs https.ssl.key."},
		configdef.Key{Name: SSLKey, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: groupTLS, DependsOn: []string{SSLCert}, Doc: "PEM file with the private key of https.ssl.cert."},
		configdef.Key{Name: ProxyHost, Type: configdef.String, Default: "", Importance: configdef.Low, Group: groupTLS, Doc: "Host of an HTTP proxy. Empty: HTTPS_PROXY, HTTP_PROXY and NO_PROXY of the node's environment apply."},
		configdef.Key{Name: ProxyPort, Type: configdef.Int, Default: "8080", HasMin: true, Min: 1, HasMax: true, Max: 65535, Importance: configdef.Low, Group: groupTLS, DependsOn: []string{ProxyHost}, Doc: "Port of the proxy."},
		configdef.Key{Name: ProxyUser, Type: configdef.String, Default: "", Importance: configdef.Low, Group: groupTLS, DependsOn: []string{ProxyHost}, Doc: "User for the proxy, if it requires one."},
		configdef.Key{Name: ProxyPassword, Type: configdef.Password, Default: "", Importance: configdef.Low, Group: groupTLS, DependsOn: []string{ProxyHost}, Doc: "Password for the proxy."},

		configdef.Key{Name: ConnectTimeout, Type: configdef.Int, Default: "10000", HasMin: true, Min: 1, Importance: configdef.Low, Group: groupLimits, Doc: "Timeout for a new connection, including TLS, in milliseconds."},
		configdef.Key{Name: RequestTimeout, Type: configdef.Int, Default: "30000", HasMin: true, Min: 1, Importance: configdef.Medium, Group: groupLimits, Doc: "Timeout for a request and its whole response, in milliseconds."},
		configdef.Key{
			Name: ResponseMax, Type: configdef.Int, Default: d.ResponseMax, HasMin: true, Min: 1,
			Importance: configdef.Low, Group: groupLimits, Doc: "Largest response in bytes. A larger one is an error.",
		},
		configdef.Key{Name: Rate, Type: configdef.Double, Default: "0", Check: notNegative, Importance: configdef.Medium, Group: groupLimits, Doc: "Largest number of requests per second of one task, including retries; 0: no limit. Fractions are allowed: 0.1 is one request every ten seconds."},

		configdef.Key{
			Name: MaxRetries, Type: configdef.Int, Default: "5", HasMin: true, Importance: configdef.Medium, Group: GroupRetry,
			Doc: "Number of retries of a failed request. All attempts together must end within task.hang.timeout.ms.",
		},
		configdef.Key{
			Name:       Backoff,
			Type:       configdef.Int,
			Default:    "500",
			HasMin:     true,
			Min:        1,
			Importance: configdef.Medium,
			Group:      GroupRetry,
			Doc:        "Wait before the first retry, in milliseconds. It doubles with each retry; a random part of up to half is subtracted.",
		},
		configdef.Key{
			Name:       BackoffMax,
			Type:       configdef.Int,
			Default:    "10000",
			HasMin:     true,
			Min:        1,
			Importance: configdef.Low,
			Group:      GroupRetry,
			Doc:        "Longest wait between retries, in milliseconds.",
		},
		configdef.Key{
			Name:       RetryAfterMax,
			Type:       configdef.Int,
			Default:    cmp.Or(d.RetryAfterMax, "60000"),
			HasMin:     true,
			Importance: configdef.Low,
			Group:      GroupRetry,
			Doc:        "Longest wait that a response may request, in milliseconds, with Retry-After or X-RateLimit-Reset. It replaces the wait of retry.backoff.ms if it is longer.",
		},
		configdef.Key{
			Name: RetryOn, Type: configdef.String, Default: "408,425,429,500-", Check: checkCodes, Importance: configdef.Medium, Group: GroupRetry, Example: "429,502-504",
			Doc: "HTTP statuses to retry: numbers and ranges, separated by commas; 500- means 500 and above. The connector always retries requests without a response, and a 403 that reports too many requests.",
		},
	).Declare(rowEffects).Cross(together)
}

// together looks at what the keys say to each other.
func together(v configdef.Values) []configdef.Problem {
	var out []configdef.Problem
	need := func(auth string, keys ...string) {
		for _, k := range keys {
			if v.OK(AuthType) && v.String(AuthType) == auth && v.OK(k) && v.String(k) == "" {
				out = append(out, configdef.Problem{Key: k}.WithMessage("%s=%s needs %s.",
					configdef.Ref(AuthType), auth, configdef.Ref(k)))
			}
		}
	}
	need("basic", User)
	need("bearer", Bearer)
	need("oauth2", TokenURL, ClientID, ClientSecret)
	for _, k := range []string{URL, TokenURL} {
		if u, err := url.Parse(v.String(k)); err == nil && u.User != nil {
			shown := shownBy(v)(v.String(k))
			cause := fmt.Sprintf("the URL contains a login, which would be visible; use %s=basic, %s and %s.",
				AuthType, User, Password)
			out = append(out, configdef.Invalid(k, shown, cause))
		}
	}
	if (v.String(SSLCert) == "") != (v.String(SSLKey) == "") {
		out = append(out, configdef.Problem{Key: SSLKey, Value: v.String(SSLKey)}.
			WithMessage("%s and %s must be set together.", configdef.Ref("https.ssl.cert"), configdef.Ref("https.ssl.key")))
	}
	if _, err := ParseHeaders(v.String(Headers), v.String(HeaderSeparator)); err != nil {
		out = append(out, configdef.Unusable(Headers, "[hidden]", err.Error()))
	}
	return out
}

// ParseHeaders reads name:value pairs. Its errors show names, never values.
func ParseHeaders(text, separator string) (http.Header, error) {
	out := http.Header{}
	if text == "" {
		return out, nil
	}
	if separator == "" {
		return nil, configdef.Errorf("%s is empty", configdef.Ref(HeaderSeparator))
	}
	for n, pair := range strings.Split(text, separator) {
		name, value, ok := strings.Cut(pair, ":")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		switch {
		case !ok:
			return nil, fmt.Errorf("header %d has no colon; write name:value%sname:value", n+1, separator)
		case !httpguts.ValidHeaderFieldName(name):
			return nil, fmt.Errorf("header %d: the text before the colon is not a valid header name", n+1)
		case !httpguts.ValidHeaderFieldValue(value):
			return nil, fmt.Errorf("header %s: the value has a character that headers do not allow", name)
		}
		out.Add(name, value)
	}
	return out, nil
}

func checkURL(text string) error {
	if strings.HasPrefix(text, "${") {
		return nil // a reference; looked at once it is resolved
	}
	u, err := url.Parse(text)
	switch {
	case err != nil:
		return errors.New("the value is not a URL; write http://host:port/path or https://host/path") // the parser's error would show all of it
	case u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		return errors.New("the URL does not have the form http://host:port/path or https://host/path")
	}
	return nil
}

func optionalURL(text string) error {
	if text == "" {
		return nil
	}
	return checkURL(text)
}

func notNegative(text string) error {
	if f, err := strconv.ParseFloat(text, 64); err == nil && f < 0 {
		return errors.New("the value must not be less than 0")
	}
	return nil
}

// codes are ranges of statuses, both ends included.
type codes [][2]int

func (c codes) has(status int) bool {
	for _, r := range c {
		if status >= r[0] && status <= r[1] {
			return true
		}
	}
	return false
}

func parseCodes(text string) (codes, error) {
	var out codes
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item == "" {
			continue
		}
		from, to, ranged := strings.Cut(item, "-")
		low, err := strconv.Atoi(from)
		high := low
		if err == nil && ranged {
			if high = 599; to != "" {
				high, err = strconv.Atoi(to)
			}
		}
		if err != nil || low < 100 || high > 599 || low > high {
			return nil, fmt.Errorf("%q is neither a status nor a range of statuses from 100 to 599; write 429, 500-504 or 500-", item)
		}
		out = append(out, [2]int{low, high})
	}
	return out, nil
}

func checkCodes(text string) error {
	_, err := parseCodes(text)
	return err
}
