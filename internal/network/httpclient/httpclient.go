package httpclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/url"
	"time"
)

// Options configure a transport. The zero value trusts the system's authorities and uses the environment's proxy.
type Options struct {
	TLS *tls.Config
	// Proxy replaces HTTP_PROXY, HTTPS_PROXY and NO_PROXY.
	Proxy func(*http.Request) (*url.URL, error)
	// DialTLS opens https connections that use no proxy. It is for certificates that change while the client lives.
	DialTLS func(ctx context.Context, network, addr string) (net.Conn, error)
	// ConnectTimeout limits the connect and the TLS handshake, each. The default is 10 seconds.
	ConnectTimeout time.Duration
	// HeaderTimeout limits the wait for the response's header. The default is no limit.
	HeaderTimeout time.Duration
}

// Transport returns a new transport. Its idle connections close by themselves.
func Transport(o Options) *http.Transport {
	dialer := &net.Dialer{Timeout: cmp.Or(o.ConnectTimeout, 10*time.Second), KeepAlive: 15 * time.Second}
	if o.Proxy == nil {
		o.Proxy = http.ProxyFromEnvironment
	}
	return &http.Transport{
		Proxy: o.Proxy, DialContext: dialer.DialContext, DialTLSContext: o.DialTLS,
		TLSClientConfig: o.TLS.Clone(), TLSHandshakeTimeout: dialer.Timeout,
		ResponseHeaderTimeout: o.HeaderTimeout, MaxResponseHeaderBytes: 1 << 20,
		MaxIdleConnsPerHost: 64, IdleConnTimeout: 30 * time.Second,
		// Without pings, all retries would share one dead HTTP/2 connection.
		ForceAttemptHTTP2: true, HTTP2: &http.HTTP2Config{SendPingTimeout: 30 * time.Second},
	}
}

// New returns a client with a new transport. timeout limits a whole request; with 0, only its context does.
func New(timeout time.Duration, o Options) *http.Client {
	return &http.Client{Timeout: timeout, Transport: Transport(o)}
}

// Direct is an Options.Proxy that never uses a proxy.
func Direct(*http.Request) (*url.URL, error) { return nil, nil }
