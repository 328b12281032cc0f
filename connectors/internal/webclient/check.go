package webclient

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/url"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/clienttls"
)

// Check reaches for the endpoint without sending it a request: name, port, certificate, and with OAuth2 a token.
func Check(ctx context.Context, v configdef.Values) []configdef.Problem {
	c, err := New(v)
	if err != nil {
		key := tlsKeys.Wrong(v)
		if file, ok := errors.AsType[*clienttls.FileError](err); ok {
			err = file.Err // without the key
		}
		return []configdef.Problem{configdef.UnusableBecause(key, v.String(key), err)}
	}
	defer c.Close()
	var out []configdef.Problem
	if err := c.reach(ctx, v.String(URL)); err != nil {
		shown := c.shown(v.String(URL))
		out = append(out, configdef.InvalidBecause(URL, shown, configdef.Errorf("cannot connect: %v", err)))
	}
	if err := c.login.apply(ctx, http.Header{}); err != nil {
		out = append(out, configdef.InvalidBecause(TokenURL, Endpoint(v.String(TokenURL)), err))
	}
	return out
}

// reach makes a connection and lets it go. Where a proxy is between, it is the proxy's business.
func (c *Client) reach(ctx context.Context, endpoint string) error {
	t, _ := c.http.Transport.(*http.Transport)
	u, err := url.Parse(endpoint)
	if err != nil {
		return err
	}
	if proxy, err := t.Proxy(&http.Request{URL: u}); proxy != nil || err != nil {
		return err
	}
	port := u.Port()
	if port == "" {
		port = map[string]string{"http": "80", "https": "443"}[u.Scheme]
	}
	conn, err := t.DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), port))
	if err != nil {
		return err
	}
	defer conn.Close()
	if u.Scheme != "https" {
		return nil
	}
	secure := t.TLSClientConfig.Clone()
	secure.ServerName = u.Hostname()
	return tls.Client(conn, secure).HandshakeContext(ctx)
}
