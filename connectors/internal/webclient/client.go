package webclient

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"golang.org/x/time/rate"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/clienttls"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/network/httpclient"
)

// InFlightMax is the number of concurrent requests for which a client keeps connections.
const InFlightMax = 256

// Client talks to one endpoint.
type Client struct {
	http    *http.Client
	login   login
	headers http.Header
	limit   *rate.Limiter // nil: none
	timeout time.Duration
	max     int64
	shown   func(url string) string

	// Retries is how often a request is tried again.
	Retries int
	retry   backoff.Policy
	// WaitMax is the longest wait that a response may request.
	WaitMax time.Duration
	retryOn codes
}

// Request is what Do sends.
type Request struct {
	Method, URL string
	Header      http.Header
	Body        []byte
	// Sign, if set, adds what depends on the time of sending. It is called for each sending.
	Sign func(h http.Header, body []byte)
}

// Response is an answer, read to its end.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
	// Redirect is where a redirect that was not followed leads.
	Redirect string
	follow   bool // redirects to the same host can be followed
	// URL is where it came from in the end.
	URL *url.URL
}

// StatusError is an answer that is no success.
type StatusError struct {
	Endpoint string
	Status   int
	// Detail is the beginning of a short answer in text.
	Detail string
	// mentions has the keys that Detail names.
	mentions configdef.Mentions
}

// Mentions returns the keys that the error names.
func (e *StatusError) Mentions() configdef.Mentions { return e.mentions }

// Error says what the endpoint answered.
func (e *StatusError) Error() string {
	msg := fmt.Sprintf("%s responds with status %d %s", e.Endpoint, e.Status, http.StatusText(e.Status))
	if e.Detail != "" {
		msg += ": " + e.Detail
	}
	return strings.TrimSpace(msg)
}

// BrokenError is why a request that had its connection got no whole answer. What was sent may be to blame, as when a function crashes on it.
type BrokenError struct{ Err error }

// Error says why.
func (e *BrokenError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *BrokenError) Unwrap() error { return e.Err }

// ErrTooLarge: an answer is larger than response.max.bytes.
var ErrTooLarge = configdef.Errorf("the response is larger than %s", configdef.Ref(ResponseMax))

// TLS reads the files of https.ssl.ca, https.ssl.cert and https.ssl.key; empty names are the defaults.
func TLS(ca, cert, key string) (*tls.Config, error) { return tlsKeys.Files(ca, cert, key) }

var tlsKeys = clienttls.Keys{CA: SSLCA, Cert: SSLCert, Key: SSLKey}

// Unreachable returns the error for a failed connection; see clienttls.Keys.Unreachable.
func Unreachable(server string, err error) error { return tlsKeys.Unreachable(server, err) }

// New makes a client of parsed values. It reads the certificates and does no other I/O.
func New(v configdef.Values) (*Client, error) {
	headers, err := ParseHeaders(v.String(Headers), v.String(HeaderSeparator))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", Headers, err)
	}
	retryOn, err := parseCodes(v.String(RetryOn))
	if err != nil {
		return nil, configdef.Errorf("%s: %w", configdef.Ref(RetryOn), err)
	}
	secure, err := tlsKeys.Config(v)
	if err != nil {
		return nil, err
	}
	c := &Client{
		http: httpclient.New(0, httpclient.Options{
			TLS: secure, Proxy: proxyOf(v), ConnectTimeout: v.Duration(ConnectTimeout),
		}),
		headers: headers, timeout: v.Duration(RequestTimeout), max: v.Int(ResponseMax), Retries: int(v.Int(MaxRetries)),
		retry:   backoff.Policy{Min: v.Duration(Backoff), Max: v.Duration(BackoffMax)},
		WaitMax: v.Duration(RetryAfterMax), retryOn: retryOn,
	}
	if transport, ok := c.http.Transport.(*http.Transport); ok {
		transport.MaxIdleConnsPerHost = InFlightMax
	}
	c.shown = shownBy(v)
	c.http.CheckRedirect = redirects(v.String(Redirects))
	if per := v.Float(Rate); per > 0 {
		c.limit = rate.NewLimiter(rate.Limit(per), 1)
	}
	c.login = loginOf(v, c.http.Transport, c.timeout)
	return c, nil
}

// Login gets what requests will need, so that a login that is refused shows at once. It does nothing where there is nothing to get.
func (c *Client) Login(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return c.login.apply(ctx, http.Header{})
}

// Close ends idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

func redirects(policy string) func(*http.Request, []*http.Request) error {
	return func(q *http.Request, via []*http.Request) error {
		first := via[0]
		// After 301, 302 and 303 net/http makes a GET of a POST, without its body: an answer to that would stand for what nobody got (I5).
		if policy == "never" || len(via) >= 10 || q.URL.Scheme != first.URL.Scheme || q.URL.Host != first.URL.Host || q.Method != first.Method {
			return http.ErrUseLastResponse
		}
		return nil
	}
}

func proxyOf(v configdef.Values) func(*http.Request) (*url.URL, error) {
	host := v.String(ProxyHost)
	if host == "" {
		return http.ProxyFromEnvironment
	}
	u := &url.URL{Scheme: "http", Host: net.JoinHostPort(host, strconv.FormatInt(v.Int(ProxyPort), 10))}
	if user := v.String(ProxyUser); user != "" {
		u.User = url.UserPassword(user, v.String(ProxyPassword))
	}
	return http.ProxyURL(u)
}

// Do sends a request once, or twice when the login had to be renewed. An answer of any status is a Response; the error is for what is none.
func (c *Client) Do(ctx context.Context, q Request) (*Response, error) {
	for renewed := false; ; renewed = true {
		resp, err := c.send(ctx, q)
		// Some say 403 to a token that has run out.
		refused := err == nil &&
			(resp.Status == http.StatusUnauthorized || resp.Status == http.StatusForbidden && !resp.limited())
		if !refused || renewed || !c.login.renew() {
			return resp, err
		}
	}
}

func (c *Client) send(ctx context.Context, q Request) (*Response, error) {
	if c.limit != nil {
		if err := c.limit.Wait(ctx); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	var body io.Reader
	if q.Body != nil {
		body = bytes.NewReader(q.Body)
	}
	r, err := http.NewRequestWithContext(ctx, q.Method, q.URL, body)
	if err != nil {
		return nil, fmt.Errorf("cannot create a request to %s: %w", c.shown(q.URL), hideURL(err))
	}
	for _, h := range []http.Header{q.Header, c.headers} { // the user's own win
		maps.Copy(r.Header, h)
	}
	if host := r.Header.Get("Host"); host != "" {
		r.Host = host
	}
	if r.Header.Get("User-Agent") == "" {
		r.Header.Set("User-Agent", "millrace")
	}
	if err := c.login.apply(ctx, r.Header); err != nil {
		return nil, err
	}
	if q.Sign != nil {
		q.Sign(r.Header, q.Body)
	}
	var connected atomic.Bool // the last time: net/http repeats some requests by itself
	resp, err := c.http.Do(r.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { connected.Store(false) },
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})))
	if err != nil {
		if err = hideURL(err); connected.Load() {
			err = &BrokenError{err}
		}
		return nil, Unreachable(c.shown(q.URL), err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, c.max+1))
	if err != nil {
		return nil, fmt.Errorf("the connection to %s broke during the response: %w", c.shown(q.URL),
			&BrokenError{hideURL(err)})
	}
	if int64(len(b)) > c.max {
		if resp.StatusCode < 300 {
			return nil, fmt.Errorf("%s: %w (%d bytes)", c.shown(q.URL), ErrTooLarge, c.max)
		}
		b = b[:c.max]
	}
	out := &Response{Status: resp.StatusCode, Header: resp.Header, Body: b, URL: resp.Request.URL}
	if resp.StatusCode >= 300 && resp.StatusCode < 400 {
		if to, err := resp.Location(); err == nil {
			out.Redirect = c.shown(to.String())
			out.follow = q.Method == http.MethodGet || resp.StatusCode == http.StatusTemporaryRedirect || resp.StatusCode == http.StatusPermanentRedirect
		}
	}
	return out, nil
}

// Error is what the answer's status means; nil: success.
func (r *Response) Error(endpoint string) error {
	if r.Status >= 200 && r.Status < 300 {
		return nil
	}
	e := &StatusError{Endpoint: Endpoint(endpoint), Status: r.Status, Detail: detail(r)}
	if r.Redirect != "" {
		e.Detail = e.mentions.Sprintf("the endpoint redirects to %s; set %s to that URL", r.Redirect, configdef.Ref(URL))
		if r.follow {
			e.Detail += e.mentions.Sprintf(", or %s=same-host if it is the same host", configdef.Ref(Redirects))
		}
	}
	return e
}

// detail is the beginning of an answer that people can read.
func detail(r *Response) string {
	kind := r.Header.Get("Content-Type")
	// Some chat services label a plain answer as HTML, or not at all.
	isPlain := utf8.Valid(r.Body) && !bytes.ContainsAny(r.Body, "<\x00")
	if !isPlain && !strings.HasPrefix(kind, "text/plain") && !strings.Contains(kind, "json") {
		return ""
	}
	const most = 200
	text := strings.Join(strings.Fields(string(r.Body)), " ")
	if len(text) > most {
		text = strings.ToValidUTF8(text[:most], "") + "…"
	}
	return text
}

// Endpoint is a URL as errors and logs may show it: without login, query and fragment.
func Endpoint(text string) string {
	u, err := url.Parse(text)
	if err != nil {
		return "the endpoint"
	}
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
}

// Host is a URL as errors and logs may show it where its path is a secret, too.
func Host(text string) string {
	u, err := url.Parse(text)
	if err != nil {
		return "the endpoint"
	}
	return (&url.URL{Scheme: u.Scheme, Host: u.Host}).String()
}

// shownBy says how URLs are shown: a connector whose URL is a secret declares it as one.
func shownBy(v configdef.Values) func(string) string {
	if v.Secret(URL) {
		return Host
	}
	return Endpoint
}

// RefusesContent reports whether a status blames what was sent, not who sends, where or how.
func RefusesContent(status int) bool {
	switch status {
	case 401, 402, 403, 404, 405, 407, 408, 410, 421, 425, 426, 429, 431, 451:
		return false
	}
	return status >= 400 && status < 500
}

// hideURL takes the URL out of net/http's errors.
func hideURL(err error) error {
	if ue, ok := errors.AsType[*url.Error](err); ok {
		return ue.Err
	}
	return err
}

// Passing reports whether an answer, or the lack of one, may be another one later.
func (c *Client) Passing(resp *Response, err error) bool {
	if err == nil {
		return c.retryOn.has(resp.Status) || resp.limited()
	}
	if bad, ok := errors.AsType[*LoginError](err); ok {
		return bad.Passing
	}
	var cert *tls.CertificateVerificationError
	return !errors.Is(err, ErrTooLarge) && !errors.As(err, &cert) && !errors.Is(err, context.Canceled)
}

// SleepMoving sleeps in a connector's task: it calls moved every second, for a wait may be longer than a call has
// until it counts as hanging (task.hang.timeout.ms).
func SleepMoving(ctx context.Context, d time.Duration, moved func()) error {
	for until := time.Now().Add(d); ; {
		left := time.Until(until)
		if left <= 0 {
			return nil
		}
		if err := backoff.Sleep(ctx, min(left, time.Second)); err != nil {
			return err
		}
		moved()
	}
}
