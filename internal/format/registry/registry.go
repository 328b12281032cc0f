// Package registry is a client of schema registries with Confluent's REST interface. It registers
// schemas, looks them up and remembers both.
//
// A Client is safe for concurrent use. An error that the schema has not caused is retriable, such as a
// missing answer, the answer of a proxy, or a refused login.
// No record is to blame for it, and so none may be passed over (I5).
package registry

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/network/httpclient"
)

// Schema is a schema in the registry's form.
type Schema struct {
	// Type is AVRO, PROTOBUF or JSON.
	Type string
	Text string
}

// Options of a Client.
type Options struct {
	// URLs of the registry's nodes: the first that answers serves.
	URLs []string
	// User and Password of basic authentication; those of a URL win.
	User, Password string
	TLS            TLS
}

// Client asks one registry.
type Client struct {
	opts Options

	mu    sync.Mutex // guards: nodes, ids, byID
	nodes []node     // nil: the next request reads the stores of TLS
	ids   map[subject]int
	byID  map[int]Schema
}

// node is one address of the registry. Each has a client of its own, because the library would try
// the next address only after a network error, and not if a node responds that it is not ready.
type node struct {
	host   string
	client *sr.Client
}

// subject is a schema under its subject.
type subject struct {
	name string
	Schema
}

// cacheMax bounds what is remembered (I8).
const cacheMax = 1000

// unspecified lets the registry choose a new schema's id and version, or return the latest version.
const unspecified = -1

// New makes a client; it asks nothing yet.
func New(o Options) *Client {
	return &Client{opts: o, ids: map[subject]int{}, byID: map[int]Schema{}}
}

// Register returns the id of a schema under a subject, and registers it where it is new.
func (c *Client) Register(ctx context.Context, name string, s Schema) (int, error) {
	return c.id(subject{name, s}, func(client *sr.Client, s sr.Schema) (int, error) {
		return client.RegisterSchema(ctx, name, s, unspecified, unspecified)
	})
}

// Lookup returns the id of a schema that must be registered already.
func (c *Client) Lookup(ctx context.Context, name string, s Schema) (int, error) {
	return c.id(subject{name, s}, func(client *sr.Client, s sr.Schema) (int, error) {
		found, err := client.LookupSchema(ctx, name, s)
		return found.ID, err
	})
}

// id returns a schema's id from the cache, or else from the request.
func (c *Client) id(k subject, request func(*sr.Client, sr.Schema) (int, error)) (int, error) {
	c.mu.Lock()
	id, ok := c.ids[k]
	c.mu.Unlock()
	if ok {
		return id, nil
	}
	s := sr.Schema{Schema: k.Text}
	if err := s.Type.UnmarshalText([]byte(k.Type)); err != nil {
		return 0, err
	}
	id, err := ask(c, func(client *sr.Client) (int, error) { return request(client, s) })
	if err != nil {
		return 0, fmt.Errorf("subject %s: %w", k.name, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.ids) >= cacheMax {
		clear(c.ids)
	}
	c.ids[k] = id
	return id, nil
}

// Latest returns the newest schema of a subject with its id. It is not remembered.
func (c *Client) Latest(ctx context.Context, name string) (int, Schema, error) {
	found, err := ask(c, func(client *sr.Client) (sr.SubjectSchema, error) {
		return client.SchemaByVersion(ctx, name, unspecified)
	})
	if err != nil {
		return 0, Schema{}, fmt.Errorf("subject %s: %w", name, err)
	}
	s, err := schemaOf(found.Schema)
	return found.ID, s, err
}

// Get returns the schema of an id.
func (c *Client) Get(ctx context.Context, id int) (Schema, error) {
	c.mu.Lock()
	s, ok := c.byID[id]
	c.mu.Unlock()
	if ok {
		return s, nil
	}
	found, err := ask(c, func(client *sr.Client) (sr.Schema, error) { return client.SchemaByID(ctx, id) })
	if err == nil {
		s, err = schemaOf(found)
	}
	if err != nil {
		return s, fmt.Errorf("schema %d: %w", id, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.byID) >= cacheMax {
		clear(c.byID)
	}
	c.byID[id] = s
	return s, nil
}

func schemaOf(s sr.Schema) (Schema, error) {
	if len(s.References) > 0 {
		return Schema{}, errors.New("it refers to other schemas of the registry, which is not supported")
	}
	return Schema{s.Type.String(), s.Schema}, nil
}

// ask sends a request to the nodes in turn until one answers.
func ask[T any](c *Client, request func(*sr.Client) (T, error)) (out T, err error) {
	nodes, err := c.connect()
	if err != nil {
		return out, connectors.Retriable(err)
	}
	for _, n := range nodes {
		out, err = request(n.client)
		if err == nil {
			break
		}
		if _, ok := errors.AsType[*url.Error](err); ok {
			c.reset() // the certificates may have been renewed
		}
		err = explain(n.host, err)
		if !connectors.IsRetriable(err) {
			break
		}
	}
	return out, err
}

// connect returns the clients of the nodes, and creates them if there are none.
func (c *Client) connect() (nodes []node, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.nodes != nil {
		return c.nodes, nil
	}
	var options httpclient.Options
	if c.opts.TLS != (TLS{}) {
		if options.TLS, err = c.opts.TLS.config(); err != nil {
			return nil, err
		}
	}
	shared := sr.HTTPClient(httpclient.New(10*time.Second, options))
	for _, address := range c.opts.URLs {
		u, err := url.Parse(address)
		if err != nil {
			return nil, errors.New("the registry's address is not a URL") // err quotes the password
		}
		user, password := c.opts.User, c.opts.Password
		if u.User != nil {
			user = u.User.Username()
			password, _ = u.User.Password()
			u.User = nil // errors quote the URL, and the user may be an API key
		}
		opts := []sr.ClientOpt{shared, sr.URLs(u.String())}
		if user != "" {
			opts = append(opts, sr.BasicAuth(user, password))
		}
		client, err := sr.NewClient(opts...)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, node{u.Host, client})
	}
	c.nodes = nodes
	return nodes, nil
}

func (c *Client) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes = nil
}

// explain adds the fix to an error of the library. Only the registry's own verdict on a schema is
// not retriable.
func explain(host string, err error) error {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return connectors.Retriable(fmt.Errorf("the schema registry at %s has an untrusted certificate: "+
			"set schema.registry.ssl.truststore.location: %w", host, err))
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		return connectors.Retriable(fmt.Errorf("the schema registry at %s does not answer: %w", host, e))
	}
	e, ok := errors.AsType[*sr.ResponseError](err)
	if !ok {
		return connectors.Retriable(fmt.Errorf("cannot read the response of %s as that of a schema registry: "+
			"check schema.registry.url: %w", host, err))
	}
	// The library's own text would be the whole page of a proxy.
	status, message, code := e.StatusCode, e.Message, e.ErrorCode
	if code == 0 {
		message, code = http.StatusText(status), status
	}
	err = fmt.Errorf("the schema registry responds: %s (%d)", message, code)
	switch {
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return connectors.Retriable(fmt.Errorf("%w: check basic.auth.user.info", err))
	case status >= http.StatusInternalServerError || status == http.StatusTooManyRequests:
		return connectors.Retriable(err)
	case e.ErrorCode == 0:
		return connectors.Retriable(fmt.Errorf("the response %d %s of %s is not from a schema registry: "+
			"check schema.registry.url", status, message, host))
	}
	return err
}
