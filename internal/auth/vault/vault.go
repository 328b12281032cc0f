package vault

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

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
	c := &client{
		address: strings.TrimRight(v.String(config.VaultAddress), "/"),
		token:   v.String(config.VaultToken), namespace: v.String(config.VaultNamespace),
		http:    httpclient.New(5*time.Second, httpclient.Options{TLS: authorities.Client()}),
		secrets: map[string]*secret{},
	}
	config.RegisterLeasing("vault", c.get)
	return nil
}

type client struct {
	// token may be a reference, which is resolved for each request.
	address, token, namespace string
	http                      *http.Client

	mu      sync.Mutex // guards: secrets
	secrets map[string]*secret
}

type response struct {
	LeaseID   string         `json:"lease_id"`
	Seconds   int64          `json:"lease_duration"`
	Renewable bool           `json:"renewable"`
	Data      map[string]any `json:"data"`
	Errors    []string       `json:"errors"`
}

func (r response) lifetime() time.Duration { return time.Duration(r.Seconds) * time.Second }

// secret is the latest read of a path.
type secret struct {
	mu sync.Mutex // guards: the rest
	response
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
			wait = min(wait, s.lifetime()/3)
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
	// Vault refuses this for tokens that need no renewal.
	if _, err := c.call(token, "auth/token/renew-self", map[string]any{}); connectors.IsRetriable(err) {
		return err
	}
	if s.LeaseID != "" && s.token == token {
		if s.Renewable {
			renewed, err := c.call(token, "sys/leases/renew", map[string]any{"lease_id": s.LeaseID, "increment": s.Seconds})
			if connectors.IsRetriable(err) {
				return err
			}
			s.expires = began.Add(renewed.lifetime()) // a refusal gives 0
		}
		if s.expires.Sub(began) > s.lifetime()*3/4 {
			return nil
		}
	}
	read, err := c.call(token, path, nil)
	if err != nil {
		return err
	}
	if inner, ok := read.Data["data"].(map[string]any); ok && read.Data["metadata"] != nil { // KV version 2
		read.Data = inner
	}
	s.response, s.token, s.expires = read, token, began.Add(read.lifetime())
	return nil
}

// call sends a GET, or a PUT if there is a body. Outages give a retriable error.
func (c *client) call(token, path string, body map[string]any) (out response, err error) {
	method, encoded := http.MethodGet, []byte(nil)
	if body != nil {
		method = http.MethodPut
		encoded, _ = json.Marshal(body) // strings and numbers
	}
	address := c.address + "/v1/" + (&url.URL{Path: path}).EscapedPath()
	req, err := http.NewRequestWithContext(context.Background(), method, address, bytes.NewReader(encoded))
	if err != nil {
		return out, err
	}
	if token != "" { // otherwise a Vault proxy adds its own
		req.Header.Set("Authorization", "Bearer "+token)
	}
	req.Header.Set("X-Vault-Namespace", c.namespace)
	resp, err := c.http.Do(req)
	if err != nil {
		return out, connectors.Retriable(err)
	}
	defer resp.Body.Close()
	decoder := json.NewDecoder(io.LimitReader(resp.Body, responseMax))
	decoder.UseNumber()
	err = decoder.Decode(&out)
	reason := strings.Join(strings.Fields(resp.Status+" "+strings.Join(out.Errors, " ")), " ")
	switch status := resp.StatusCode; {
	case status == http.StatusOK:
		return out, connectors.Retriable(err)
	case status == http.StatusNotFound:
		return out, errors.New("the path does not exist; with KV version 2, it has the form MOUNT/data/NAME")
	case status >= http.StatusInternalServerError || status == http.StatusTooManyRequests:
		return out, connectors.Retriable(errors.New(reason))
	}
	return out, fmt.Errorf("%s; check %s and its policy", reason, config.VaultToken)
}
