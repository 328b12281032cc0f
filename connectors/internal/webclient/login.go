package webclient

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/millrace/millrace/connectors/configdef"
)

// LoginError says that no token was to be had.
type LoginError struct {
	Endpoint string
	Err      error
	// Passing: the server is away, or too busy.
	Passing bool
}

// Error says where the token was to come from, and why it did not.
func (e *LoginError) Error() string {
	return fmt.Sprintf("cannot get a token from %s (%s): %v", e.Endpoint, TokenURL, e.Err)
}

// Unwrap returns the cause.
func (e *LoginError) Unwrap() error { return e.Err }

// login adds to a request's headers what the endpoint wants. Safe for concurrent use.
type login interface {
	apply(ctx context.Context, h http.Header) error
	// renew forgets what the endpoint did not accept; false: there is nothing to renew.
	renew() bool
}

func loginOf(v configdef.Values, transport http.RoundTripper, timeout time.Duration) login {
	switch v.String(AuthType) {
	case "basic":
		q := &http.Request{Header: http.Header{}}
		q.SetBasicAuth(v.String(User), v.String(Password))
		return static(q.Header.Get("Authorization"))
	case "bearer":
		return static("Bearer " + v.String(Bearer))
	case "oauth2":
		style := oauth2.AuthStyleInHeader
		if v.String(ClientAuthMode) == "url" {
			style = oauth2.AuthStyleInParams
		}
		return &tokens{
			config: clientcredentials.Config{
				ClientID: v.String(ClientID), ClientSecret: v.String(ClientSecret), TokenURL: v.String(TokenURL), Scopes: strings.Fields(v.String(ClientScope)), AuthStyle: style,
			},
			// A redirect of the token endpoint is not followed: it would carry the secret along.
			http: &http.Client{Transport: transport, Timeout: timeout, CheckRedirect: redirects("never")},
			turn: make(chan struct{}, 1),
		}
	}
	return static("")
}

// static is a header that never changes; empty: none.
type static string

func (s static) apply(_ context.Context, h http.Header) error {
	if s != "" {
		h.Set("Authorization", string(s))
	}
	return nil
}

func (static) renew() bool { return false }

// tokens are those of OAuth2's client credentials, one at a time.
type tokens struct {
	config clientcredentials.Config
	http   *http.Client
	turn   chan struct{} // held by who gets a token: the others wait for it rather than get one too

	mu   sync.Mutex // guards: last
	last *oauth2.Token
}

func (t *tokens) apply(ctx context.Context, h http.Header) error {
	tok := t.current()
	if tok == nil {
		select {
		case t.turn <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
		defer func() { <-t.turn }()
		if tok = t.current(); tok == nil {
			var err error
			if tok, err = t.config.Token(context.WithValue(ctx, oauth2.HTTPClient, t.http)); err != nil {
				return t.explain(err)
			}
			t.mu.Lock()
			t.last = tok
			t.mu.Unlock()
		}
	}
	h.Set("Authorization", tok.Type()+" "+tok.AccessToken)
	return nil
}

// current is the token, if it is still good.
func (t *tokens) current() *oauth2.Token {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.last.Valid() {
		return t.last
	}
	return nil
}

func (t *tokens) renew() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last = nil
	return true
}

// explain keeps the server's own code of the error and nothing of what was sent.
func (t *tokens) explain(err error) error {
	out := &LoginError{Endpoint: Endpoint(t.config.TokenURL), Err: hideURL(err), Passing: true}
	var refused *oauth2.RetrieveError
	var ue *url.Error
	switch {
	case errors.As(err, &refused):
		status := refused.Response.StatusCode
		out.Passing = status >= 500 || status == http.StatusTooManyRequests
		if out.Err = fmt.Errorf("the server responds with status %d %s", status, refused.ErrorCode); refused.ErrorCode == "" {
			out.Err = fmt.Errorf("the server responds with status %d", status)
		}
		if !out.Passing {
			out.Err = configdef.Errorf("%w; check %s, %s and %s", out.Err, configdef.Ref(ClientID),
				configdef.Ref(ClientSecret), configdef.Ref(ClientScope))
		}
	case !errors.As(err, &ue): // an answer that is no token
		out.Passing = false
	}
	return out
}
