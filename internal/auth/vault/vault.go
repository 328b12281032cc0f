package vault

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/vault/api"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/auth/tlsfile"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/network/httpclient"
)

const (
	// refreshMax is the longest time between two checks of a secret.
	refreshMax  = time.Minute
	retryEvery  = 2 * time.Second
	pathsMax    = 10_000
	responseMax = 2 << 20
)

// Register lets references name the provider vault, if the settings have its address. It does not connect.
func Register(v configdef.Values) error {
	if v.String(config.VaultAddress) == "" {
		return nil
	}
	authorities, err := tlsfile.Load(tlsfile.Files{CA: v.String(config.VaultCA)}, slog.New(slog.DiscardHandler))
	if err != nil {
		return fault.New(fault.Invalid, "setting %s: %v", config.VaultCA, err)
	}
	c, err := newClient(v.String(config.VaultAddress),
		httpclient.New(5*time.Second, httpclient.Options{TLS: authorities.Client()}))
	if err != nil {
		return err
	}
	c.token, c.namespace = v.String(config.VaultToken), v.String(config.VaultNamespace)
	config.RegisterLeasing("vault", c.get)
	return nil
}

type client struct {
	api *api.Client
	// token may be a reference, which is resolved for each request.
	token, namespace string

	mu      sync.Mutex // guards: secrets
	secrets map[string]*secret
}

func newClient(address string, transport *http.Client) (*client, error) {
	// Unlike api.DefaultConfig, this config takes nothing from the environment. It also has no
	// retries: get repeats a failed read, and each read of a role creates a user.
	library, err := api.NewClient(&api.Config{Address: address, HttpClient: transport, DisableRedirects: true})
	if err != nil {
		// The library parses its variables even if it does not use them.
		return nil, fault.New(fault.Invalid, "a variable VAULT_* is invalid; Millrace needs none, so unset it: %v", err)
	}
	library.ClearToken()
	return &client{api: library, secrets: map[string]*secret{}}, nil
}

// withToken returns the library's client for one token. It replaces the headers that the library
// takes from VAULT_NAMESPACE, VAULT_HEADERS and VAULT_WRAP_TTL, which are meant for other programs.
func (c *client) withToken(token string) *api.Client {
	return c.api.WithRequestCallbacks(func(r *api.Request) {
		r.WrapTTL = ""
		r.Headers = http.Header{api.RequestHeaderName: {"true"}, api.NamespaceHeaderName: {c.namespace}}
		if token != "" { // otherwise a Vault proxy adds its own
			// After a redirect to another host, net/http drops this header, but not X-Vault-Token.
			r.Headers.Set("Authorization", "Bearer "+token)
		}
	})
}

func lifetime(s *api.Secret) time.Duration {
	if s == nil {
		return 0
	}
	return time.Duration(s.LeaseDuration) * time.Second
}

// secret is the latest read of a path.
type secret struct {
	mu sync.Mutex // guards: the rest
	api.Secret
	// token has read the secret. Vault revokes a lease together with its token.
	token         string
	expires, next time.Time
	err           error
}

func (c *client) secretAt(path string) *secret {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.secrets[path] == nil {
		if len(c.secrets) >= pathsMax {
			clear(c.secrets)
		}
		c.secrets[path] = &secret{}
	}
	return c.secrets[path]
}

// get implements config.Provider.
func (c *client) get(path, key string) (string, time.Duration, error) {
	if path = strings.Trim(path, "/"); path == "" {
		return "", 0, errors.New("write ${vault:PATH:KEY}, for example ${vault:secret/data/shop:password}")
	}
	s := c.secretAt(path)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !time.Now().Before(s.next) {
		wait := refreshMax
		if s.err = c.refresh(path, s); s.err != nil {
			wait = retryEvery
		} else if s.LeaseID != "" {
			wait = min(wait, lifetime(&s.Secret)/3)
		}
		s.next = time.Now().Add(wait)
	}
	// During an outage, the previous value stays in use for as long as it can be valid.
	usable := s.Data != nil && connectors.IsRetriable(s.err) && (s.LeaseID == "" || time.Now().Before(s.expires))
	if s.err != nil && !usable {
		return "", 0, fmt.Errorf("cannot read %s from Vault: %w", path, s.err)
	}
	value, ok := s.Data[key]
	if !ok {
		return "", 0, fmt.Errorf("%s in Vault has no key %q, only %q", path, key, slices.Sorted(maps.Keys(s.Data)))
	}
	text, ok := value.(string)
	if !ok {
		encoded, _ := json.Marshal(value) // it was decoded from JSON
		text = string(encoded)
	}
	return text, max(time.Until(s.next), time.Millisecond), nil
}

// refresh renews the secret's lease, or reads the path again.
func (c *client) refresh(path string, s *secret) error {
	resolved, problems := config.Resolve(map[string]string{config.VaultToken: c.token})
	if len(problems) > 0 {
		return connectors.Retriable(configdef.AsError(problems))
	}
	token, began := resolved[config.VaultToken], time.Now()
	vault := c.withToken(token)
	// Vault refuses this for tokens that need no renewal.
	_, err := vault.Auth().Token().RenewSelf(0)
	if err = explain(err); connectors.IsRetriable(err) {
		return err
	}
	if s.LeaseID != "" && s.token == token {
		if s.Renewable {
			renewed, err := vault.Sys().Renew(s.LeaseID, s.LeaseDuration)
			if err = explain(err); connectors.IsRetriable(err) {
				return err
			}
			s.expires = began.Add(lifetime(renewed)) // a refusal gives 0
		}
		if s.expires.Sub(began) > lifetime(&s.Secret)*3/4 {
			return nil
		}
	}
	read, err := readSecret(vault, path)
	if err != nil {
		return explain(err)
	}
	if inner, ok := read.Data["data"].(map[string]any); ok && read.Data["metadata"] != nil { // KV version 2
		read.Data = inner
	}
	s.Secret, s.token, s.expires = *read, token, began.Add(lifetime(read))
	return nil
}

// readSecret returns a secret or an error. The library's Read would hide the status 404, which KV
// version 2 sends with a body for a deleted secret, and for a path without "data".
func readSecret(vault *api.Client, path string) (*api.Secret, error) {
	resp, err := vault.Logical().ReadRaw(path)
	if resp != nil {
		defer resp.Body.Close()
	}
	if err != nil {
		return nil, err
	}
	read, err := api.ParseSecret(io.LimitReader(resp.Body, responseMax))
	if read == nil && err == nil {
		err = errors.New("the response is empty")
	}
	return read, err
}

// explain puts an error of the library into one line with its fix. Outages give a retriable error.
func explain(err error) error {
	e, ok := errors.AsType[*api.ResponseError](err)
	if !ok {
		return connectors.Retriable(err)
	}
	status := e.StatusCode
	reason := fmt.Sprintf("%d %s", status, http.StatusText(status))
	if !e.RawError { // otherwise Errors has the whole page of a proxy
		reason = strings.Join(strings.Fields(reason+" "+strings.Join(e.Errors, " ")), " ")
	}
	switch {
	case status == http.StatusNotFound:
		return errors.New("the path does not exist; with KV version 2, it has the form MOUNT/data/NAME")
	case status >= http.StatusInternalServerError || status == http.StatusTooManyRequests:
		return connectors.Retriable(errors.New(reason))
	}
	return fmt.Errorf("%s; check %s and its policy", reason, config.VaultToken)
}
