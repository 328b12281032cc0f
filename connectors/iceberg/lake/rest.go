package lake

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/catalog"
	"github.com/apache/iceberg-go/catalog/rest"
	"github.com/apache/iceberg-go/io"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"

	"github.com/millrace/millrace/internal/network/httpclient"
)

// Properties of Java's RESTCatalog.
const (
	authType        = "rest.auth.type"
	basicUser       = "rest.auth.basic.username"
	basicPassword   = "rest.auth.basic.password"
	sigV4Enabled    = "rest.sigv4-enabled"
	signingRegion   = "rest.signing-region"
	signingName     = "rest.signing-name"
	signingKey      = "rest.access-key-id"
	signingSecret   = "rest.secret-access-key"
	signingToken    = "rest.session-token"
	skipVerify      = "rest.tls.skip-verify"
	dialTimeout     = "rest.client.connection-timeout-ms"
	responseTimeout = "rest.client.socket-timeout-ms"
)

// loginOf returns how the sink logs in to a REST catalog: none, basic, oauth2 or sigv4.
func loginOf(props iceberg.Properties) string {
	switch {
	case strings.EqualFold(props[sigV4Enabled], "true"):
		return "sigv4"
	case props[authType] != "":
		return strings.ToLower(props[authType])
	case props["token"] != "" || props["credential"] != "":
		return "oauth2"
	}
	return "none"
}

func connectREST(ctx context.Context, props iceberg.Properties) (catalog.Catalog, error) {
	more := maps.Clone(props)
	delete(more, "type")
	delete(more, "uri")
	opts := []rest.Option{
		rest.WithAdditionalProps(more), rest.WithWarehouseLocation(props["warehouse"]), rest.WithPrefix(props["prefix"]),
		rest.WithOAuthToken(props["token"]), rest.WithCredential(props["credential"]), rest.WithScope(props["scope"]),
		rest.WithAudience(props["audience"]), rest.WithResource(props["resource"]),
		rest.WithTLSConfig(&tls.Config{InsecureSkipVerify: strings.EqualFold(props[skipVerify], "true")}),
		rest.WithTransportFactory(func(secure *tls.Config) (http.RoundTripper, func()) {
			t := httpclient.Transport(httpclient.Options{
				TLS:            secure,
				ConnectTimeout: time.Duration(props.GetInt(dialTimeout, 30_000)) * time.Millisecond,
				HeaderTimeout:  time.Duration(props.GetInt(responseTimeout, 120_000)) * time.Millisecond,
			})
			return loginWatcher{t}, t.CloseIdleConnections
		}),
	}
	if text := cmp.Or(props["oauth2-server-uri"], props["rest.authorization-url"]); text != "" {
		u, err := url.Parse(text)
		if err != nil || u.Host == "" {
			return nil, lastingError{errors.New("oauth2-server-uri must have the form https://host:port/path")}
		}
		opts = append(opts, rest.WithAuthURI(u))
	}
	switch loginOf(props) {
	case "basic":
		login := base64.StdEncoding.EncodeToString([]byte(props[basicUser] + ":" + props[basicPassword]))
		opts = append(opts, rest.WithHeaders(map[string]string{"Authorization": "Basic " + login}))
	case "sigv4":
		var load []func(*config.LoadOptions) error
		if props[signingKey] != "" {
			load = append(load, config.WithCredentialsProvider(
				credentials.NewStaticCredentialsProvider(props[signingKey], props[signingSecret], props[signingToken]),
			))
		}
		found, err := config.LoadDefaultConfig(ctx, load...)
		if err != nil {
			return nil, lastingError{err}
		}
		region := cmp.Or(props[signingRegion], found.Region, props[io.S3ClientRegion])
		opts = append(opts, rest.WithAwsConfig(found), rest.WithSigV4RegionSvc(region, props[signingName]))
	}
	return rest.NewCatalog(ctx, "millrace", props["uri"], opts...)
}

// loginOutage marks the errors of a token request that a retry can fix. The library keeps only the
// text of these errors.
const loginOutage = "the login service is unavailable"

// loginWatcher tells an outage of the login service from a refused login.
type loginWatcher struct{ http.RoundTripper }

func (w loginWatcher) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := w.RoundTripper.RoundTrip(r)
	if r.Header.Get("Content-Type") != "application/x-www-form-urlencoded" { // only token requests are forms
		return response, err
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", loginOutage, err)
	}
	if s := response.StatusCode; s >= 500 || s == http.StatusTooManyRequests || s == http.StatusRequestTimeout {
		_ = response.Body.Close()
		return nil, fmt.Errorf("%s: it responds with %s", loginOutage, response.Status)
	}
	return response, nil
}

func refusedLogin(err error) bool {
	return errors.Is(err, rest.ErrOAuthError) && !strings.Contains(err.Error(), loginOutage)
}

// IsLoginExpired reports whether a REST catalog has rejected a token. A new client gets a new token.
func IsLoginExpired(err error) bool {
	return errors.Is(err, rest.ErrUnauthorized) || errors.Is(err, rest.ErrAuthorizationExpired)
}
