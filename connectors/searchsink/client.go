package searchsink

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
	"github.com/millrace/millrace/internal/network/httpclient"
)

// client speaks to a cluster over HTTP.
type client struct {
	http           *http.Client
	urls           []string // the first one answered last
	user, password string
	apiKey         string
}

// responseMax bounds what is read of a response. That to a bulk request has some 200 bytes for each document.
const responseMax = 256 << 20

// versionMin is the oldest major version of Elasticsearch whose documents need no type.
const versionMin = 7

// connect logs in and looks what the server is.
func connect(ctx context.Context, v configdef.Values) (*client, error) {
	secure, err := webclient.TLS(v.String(webclient.SSLCA), v.String(webclient.SSLCert), v.String(webclient.SSLKey))
	if err != nil {
		return nil, err
	}
	c := &client{
		http: httpclient.New(v.Duration(keyTimeout), httpclient.Options{TLS: secure}),
		user: v.String(keyUser), password: v.String(keyPassword), apiKey: v.String(keyAPIKey),
	}
	for u := range strings.SplitSeq(v.String(keyURL), ",") {
		c.urls = append(c.urls, strings.TrimRight(strings.TrimSpace(u), "/"))
	}
	if err := c.greet(ctx); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// greet checks the server's product and version.
func (c *client) greet(ctx context.Context) error {
	var is struct {
		Tagline string
		Version struct{ Number, Distribution string }
	}
	err := c.call(ctx, http.MethodGet, "/", nil, &is)
	if se, ok := errors.AsType[*statusError](err); ok && se.status == http.StatusForbidden {
		return nil // the user may write documents, and not ask for the version
	}
	if err != nil {
		return err
	}
	var major int
	if _, err := fmt.Sscanf(is.Version.Number, "%d.", &major); err != nil {
		return fmt.Errorf("%s is neither Elasticsearch nor OpenSearch: its response has no version", c.urls[0])
	}
	if is.Version.Distribution != "opensearch" && major < versionMin {
		return fmt.Errorf("the server is Elasticsearch %s, but the sink needs version %d or later",
			is.Version.Number, versionMin)
	}
	return nil
}

func (c *client) close() { c.http.CloseIdleConnections() }

// statusError is a response that is no success.
type statusError struct {
	url    string
	status int
	cause
}

func (e *statusError) Error() string {
	return fmt.Sprintf("%s responds with status %d: %s", e.url, e.status, e.cause)
}

// loginError is a login that the server refuses.
type loginError struct{ err error }

func (e *loginError) describe() configdef.Phrase {
	return configdef.Phrasef("the server refuses the login: check %s and %s, or %s: %v", configdef.Ref(keyUser),
		configdef.Ref(keyPassword), configdef.Ref(keyAPIKey), e.err)
}

func (e *loginError) Error() string                { return e.describe().Text }
func (e *loginError) Mentions() configdef.Mentions { return e.describe().Mentions }
func (e *loginError) Unwrap() error                { return e.err }

// cause is an error as the servers write it.
type cause struct {
	Type, Reason string
	CausedBy     *cause `json:"caused_by"`
	// Header names the processor, if an ingest pipeline has rejected a document.
	Header struct {
		Processor any `json:"processor_type"`
	}
}

func (c cause) String() string {
	out := cmp.Or(strings.Join(strings.Fields(c.Reason), " "), c.Type, "no reason given")
	if c.CausedBy != nil && c.CausedBy.Reason != "" && !strings.Contains(out, c.CausedBy.Reason) {
		out += ": " + c.CausedBy.String()
	}
	return out
}

// call sends a request and reads the response into out. Errors of the network are Retriable, and so are responses of a
// server that has too much to do.
func (c *client) call(ctx context.Context, method, path string, body []byte, out any) error {
	var err error
	for range c.urls {
		var b []byte
		if b, err = c.send(ctx, method, path, body); err == nil {
			if err := json.Unmarshal(b, out); err != nil {
				return fmt.Errorf("the response of %s is not JSON: %w", c.urls[0], err)
			}
			return nil
		}
		if !connectors.IsRetriable(err) || ctx.Err() != nil {
			break
		}
		c.urls = append(c.urls[1:], c.urls[0])
	}
	return err
}

func (c *client) send(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	base := c.urls[0]
	q, err := http.NewRequestWithContext(ctx, method, base+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	q.Header.Set("Content-Type", "application/json")
	switch {
	case c.apiKey != "":
		q.Header.Set("Authorization", "ApiKey "+c.apiKey)
	case c.user != "":
		q.SetBasicAuth(c.user, c.password)
	}
	q.Header["Idempotency-Key"] = nil // not sent: it lets the transport repeat a request on which an idle connection broke
	resp, err := c.http.Do(q)
	if err != nil {
		if ue, ok := errors.AsType[*url.Error](err); ok {
			err = ue.Err
		}
		if errors.Is(err, http.ErrSchemeMismatch) {
			return nil, configdef.Errorf("%s does not use TLS: use http:// in %s", base, configdef.Ref(keyURL))
		}
		return nil, connectors.Retriable(webclient.Unreachable(base, err))
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, responseMax+1))
	if err != nil {
		return nil, connectors.Retriable(fmt.Errorf("the connection to %s broke during the response: %w", base, err))
	}
	switch {
	case len(b) > responseMax:
		return nil, fmt.Errorf("the response of %s has more than %d MB: use a smaller %s", base, responseMax>>20, keyBatch)
	case resp.StatusCode < 300:
		return b, nil
	}
	se := &statusError{url: base, status: resp.StatusCode}
	var failed struct{ Error cause }
	if json.Unmarshal(b, &failed) == nil {
		se.cause = failed.Error
	} else {
		se.Reason = strings.ToValidUTF8(string(b[:min(len(b), 200)]), "")
	}
	switch {
	case se.status == http.StatusUnauthorized:
		return nil, &loginError{se}
	case passes(se.status, se.Type):
		return nil, connectors.Retriable(se)
	}
	return nil, se
}

// passes reports a status of what may pass by itself: too much load, a shard or a node that is away, a full disk.
func passes(status int, kind string) bool {
	return status == http.StatusTooManyRequests || status >= 500 || status == http.StatusRequestTimeout ||
		kind == "cluster_block_exception" || kind == "index_closed_exception"
}
