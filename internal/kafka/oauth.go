package kafka

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/IBM/sarama"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/millrace/millrace/internal/network/httpclient"
)

// MechanismOAuth is the SASL mechanism that logs in with a token.
const MechanismOAuth = sarama.SASLTypeOAuth

// OAuth says where the tokens of OAUTHBEARER logins come from.
type OAuth struct {
	// Endpoint is the URL that gives tokens for a client's id and secret (OAuth 2's client credentials).
	Endpoint string
	// Scope is asked for; empty: the endpoint's default.
	Scope string
	// Extensions are told to the brokers beside the token, as some hosted ones want.
	Extensions map[string]string
}

// tokenLimit bounds a request for a token: sarama gives it no context.
const tokenLimit = 10 * time.Second

// tokens implements sarama.AccessTokenProvider. It asks for a token when the last one is about to run out; safe for concurrent use.
type tokens struct {
	config     clientcredentials.Config
	extensions map[string]string

	mu     sync.Mutex // guards: source
	source oauth2.TokenSource
}

func newTokens(id, secret string, o OAuth) *tokens {
	c := clientcredentials.Config{ClientID: id, ClientSecret: secret, TokenURL: o.Endpoint}
	if o.Scope != "" {
		c.Scopes = []string{o.Scope}
	}
	return &tokens{config: c, extensions: o.Extensions}
}

// from is what keeps the last token as long as it is good.
func (t *tokens) from() oauth2.TokenSource {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.source == nil { // the context is for the values in it: this is how oauth2 takes a client
		client := httpclient.New(tokenLimit, httpclient.Options{})
		t.source = t.config.TokenSource(context.WithValue(context.Background(), oauth2.HTTPClient, client))
	}
	return t.source
}

// Token implements sarama.AccessTokenProvider.
func (t *tokens) Token() (*sarama.AccessToken, error) {
	tok, err := t.from().Token()
	if refused, ok := errors.AsType[*oauth2.RetrieveError](err); ok { // its text has the whole answer
		return nil, fmt.Errorf("the token endpoint %s refuses the login: %s %s", t.config.TokenURL, refused.Response.Status, refused.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot get a token: %w", err)
	}
	return &sarama.AccessToken{Token: tok.AccessToken, Extensions: t.extensions}, nil
}
