package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api/fault"
)

// Client calls a node's REST API. Any node will do. Safe for concurrent use.
type Client struct {
	// URL of a node: http://host:port.
	URL  string
	HTTP *http.Client
	// User and Password, or Token, log in where the node asks for it.
	User, Password, Token string
	// FreshToken, if set, returns the token for each request that has no other login.
	FreshToken func(context.Context) (string, error)
	// LogIn and Elsewhere say what to do when it is not known who asks, and when nobody answers.
	LogIn, Elsewhere string
}

// NewClient makes a client for a node.
func NewClient(base string) *Client {
	return &Client{
		URL: strings.TrimRight(base, "/"), HTTP: &http.Client{Timeout: 100 * time.Second},
		LogIn: "--user NAME:PASSWORD (MILLRACE_USER) or --token (MILLRACE_TOKEN)", Elsewhere: "Point to another with --url or MILLRACE_URL",
	}
}

// Do calls the API. in, if not nil, is sent as JSON; out, if not nil, gets the answer. Failures carry the server's message and kind.
func (c *Client) Do(ctx context.Context, method, path string, in, out any) error {
	if in == nil {
		return c.send(ctx, method, path, body{}, out)
	}
	b, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("cannot encode request: %w", err)
	}
	return c.send(ctx, method, path, body{bytes.NewReader(b), "application/json", int64(len(b))}, out)
}

// body of a request; without a reader there is none.
type body struct {
	r     io.Reader
	media string
	size  int64
}

func (c *Client) send(ctx context.Context, method, path string, in body, out any) error {
	resp, err := c.open(ctx, method, path, in)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	b, err := c.read(resp)
	if err != nil || out == nil || len(b) == 0 {
		return err
	}
	if err := json.Unmarshal(b, out); err != nil {
		return fmt.Errorf("cannot read the response of %s %s: %w", method, path, err)
	}
	return nil
}

// maxAnswer bounds an answer, in bytes: a backup of the largest cluster that a restore takes.
const maxAnswer = 400 << 20

func (c *Client) read(resp *http.Response) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	if err != nil {
		return nil, fault.New(fault.Unavailable, "cannot read the response of %s: %v", c.URL, err)
	}
	if len(b) > maxAnswer {
		return nil, fault.New(fault.Invalid, "response of %s: it is larger than %d MiB", c.URL, maxAnswer>>20)
	}
	return b, nil
}

// open sends a request and returns the answer, whose body is the caller's to close, unless it is a failure.
func (c *Client) open(ctx context.Context, method, path string, in body) (*http.Response, error) {
	if in.r == nil {
		in.r = http.NoBody
	}
	req, err := http.NewRequestWithContext(ctx, method, c.URL+path, in.r)
	if err != nil {
		return nil, fault.New(fault.Invalid, "invalid URL %q: %v", c.URL, err)
	}
	if in.media != "" {
		req.Header.Set("Content-Type", in.media)
		req.ContentLength = in.size
	}
	switch {
	case c.Token != "":
		req.Header.Set("Authorization", "Bearer "+c.Token)
	case c.User != "":
		req.SetBasicAuth(c.User, c.Password)
	case c.FreshToken != nil:
		token, err := c.FreshToken(ctx)
		if err != nil {
			return nil, err
		}
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := c.HTTP.Do(req)
	if err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if ue, ok := errors.AsType[*url.Error](err); ok {
			err = ue.Err
		}
		return nil, fault.New(fault.Unavailable, "no node answers at %s: %v. Check that one is running. %s", c.URL, err,
			c.Elsewhere)
	}
	if resp.StatusCode < 300 {
		return resp, nil
	}
	defer resp.Body.Close()
	b, err := c.read(resp)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusUnauthorized {
		if slices.Contains(resp.Header.Values("WWW-Authenticate"), BearerChallenge) {
			return nil, fault.New(fault.Invalid, "%s requires a login: run millrace cluster login, or use %s", c.URL, c.LogIn)
		}
		return nil, fault.New(fault.Invalid, "%s requires a login: use %s", c.URL, c.LogIn)
	}
	var e Error
	if json.Unmarshal(b, &e) == nil && e.Message != "" {
		return nil, fault.New(fault.FromStatus(resp.StatusCode), "%s", e.Message)
	}
	return nil, fault.New(fault.FromStatus(resp.StatusCode), "%s %s: %s", method, path, resp.Status)
}

func at(name string, more ...string) string {
	return "/connectors/" + url.PathEscape(name) + strings.Join(more, "")
}

// Connectors lists the names.
func (c *Client) Connectors(ctx context.Context) (out []string, err error) {
	err = c.Do(ctx, http.MethodGet, "/connectors", nil, &out)
	return out, err
}

// Expanded lists connectors with status and info.
func (c *Client) Expanded(ctx context.Context) (out map[string]Expanded, err error) {
	err = c.Do(ctx, http.MethodGet, "/connectors?expand=status&expand=info", nil, &out)
	return out, err
}

// Create makes a connector.
func (c *Client) Create(ctx context.Context, name string, config map[string]string) (out *ConnectorInfo, err error) {
	return c.CreateIn(ctx, "", name, config)
}

// Get describes a connector.
func (c *Client) Get(ctx context.Context, name string) (out *ConnectorInfo, err error) {
	err = c.Do(ctx, http.MethodGet, at(name), nil, &out)
	return out, err
}

// PutConfig creates a connector or replaces its config.
func (c *Client) PutConfig(ctx context.Context, name string, config map[string]string) (out *ConnectorInfo, err error) {
	err = c.Do(ctx, http.MethodPut, at(name, "/config"), config, &out)
	return out, err
}

// Status returns a connector's state.
func (c *Client) Status(ctx context.Context, name string) (out *ConnectorStatus, err error) {
	err = c.Do(ctx, http.MethodGet, at(name, "/status"), nil, &out)
	return out, err
}

// Progress returns how far a connector is.
func (c *Client) Progress(ctx context.Context, name string) (out *Progress, err error) {
	err = c.Do(ctx, http.MethodGet, Prefix+at(name, "/progress"), nil, &out)
	return out, err
}

// Events returns what has happened to a connector's tasks.
func (c *Client) Events(ctx context.Context, name string) (out *Events, err error) {
	err = c.Do(ctx, http.MethodGet, Prefix+at(name, "/events"), nil, &out)
	return out, err
}

// Audit returns how a connector's topics compare with its ledger.
func (c *Client) Audit(ctx context.Context, name string) (out *Audit, err error) {
	err = c.Do(ctx, http.MethodGet, Prefix+at(name, "/audit"), nil, &out)
	return out, err
}

// Pause pauses a connector; its tasks stay where they are.
func (c *Client) Pause(ctx context.Context, name string) error {
	return c.Do(ctx, http.MethodPut, at(name, "/pause"), nil, nil)
}

// Resume lets a paused or stopped connector run.
func (c *Client) Resume(ctx context.Context, name string) error {
	return c.Do(ctx, http.MethodPut, at(name, "/resume"), nil, nil)
}

// Stop ends a connector's tasks.
func (c *Client) Stop(ctx context.Context, name string) error {
	return c.Do(ctx, http.MethodPut, at(name, "/stop"), nil, nil)
}

// Delete deletes a connector.
func (c *Client) Delete(ctx context.Context, name string) error {
	return c.Do(ctx, http.MethodDelete, at(name), nil, nil)
}

// Restart restarts a connector, with its tasks, or what of it has failed.
func (c *Client) Restart(ctx context.Context, name string, includeTasks, onlyFailed bool) error {
	return c.Do(ctx, http.MethodPost, at(name, fmt.Sprintf("/restart?includeTasks=%v&onlyFailed=%v", includeTasks, onlyFailed)), nil, nil)
}

// RestartTask restarts one task.
func (c *Client) RestartTask(ctx context.Context, name string, task int32) error {
	return c.Do(ctx, http.MethodPost, at(name, fmt.Sprintf("/tasks/%d/restart", task)), nil, nil)
}

// Offsets returns what a connector has stored of its progress.
func (c *Client) Offsets(ctx context.Context, name string) (out *Offsets, err error) {
	err = c.Do(ctx, http.MethodGet, at(name, "/offsets"), nil, &out)
	return out, err
}

// AlterOffsets changes offsets of a stopped connector; those of partitions that are not named stay.
func (c *Client) AlterOffsets(ctx context.Context, name string, in Offsets) error {
	return c.Do(ctx, http.MethodPatch, at(name, "/offsets"), in, nil)
}

// Signal asks a connector's tasks for something, such as to read tables anew.
func (c *Client) Signal(ctx context.Context, name string, s Signal) error {
	return c.Do(ctx, http.MethodPost, "/millrace/v1/connectors/"+url.PathEscape(name)+"/signals", s, nil)
}

// Validate looks at a config.
func (c *Client) Validate(ctx context.Context, class string, config map[string]string) (out *ConfigInfos, err error) {
	err = c.Do(ctx, http.MethodPut, "/connector-plugins/"+url.PathEscape(class)+"/config/validate", config, &out)
	return out, err
}

// Plugins lists the connector classes.
func (c *Client) Plugins(ctx context.Context) (out []PluginInfo, err error) {
	err = c.Do(ctx, http.MethodGet, "/connector-plugins", nil, &out)
	return out, err
}

// Cluster describes the cluster.
func (c *Client) Cluster(ctx context.Context) (out *Cluster, err error) {
	err = c.Do(ctx, http.MethodGet, Prefix+"/cluster", nil, &out)
	return out, err
}

// Ready returns an error with the reason while the node can't do its part.
func (c *Client) Ready(ctx context.Context) error {
	return c.Do(ctx, http.MethodGet, Prefix+"/ready", nil, nil)
}
