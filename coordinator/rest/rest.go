// Package rest serves Kafka Connect's REST API, and Millrace's own additions under /millrace/v1.
//
// Any node answers. What the leader must decide or knows best is passed on to it; / and /health answer locally, before Raft is
// up. The server owns its goroutines; they end when Run returns.
package rest

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"mime"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/coordinator/herder"
	"github.com/millrace/millrace/coordinator/raftnode"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/auth/login"
	"github.com/millrace/millrace/internal/auth/sso"
	"github.com/millrace/millrace/internal/auth/tlsfile"
	"github.com/millrace/millrace/internal/function/failed"
	"github.com/millrace/millrace/internal/network/httpclient"
	"github.com/millrace/millrace/internal/telemetry/loglevel"
	"github.com/millrace/millrace/internal/telemetry/logring"
	"github.com/millrace/millrace/internal/telemetry/obs"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// ConnectVersion is the version of Kafka Connect whose API this is; clients switch features by it.
const ConnectVersion = "4.1.0"

// Options of a Server.
type Options struct {
	Version, Commit string
	// Herder is this node's, nil on a node that is no coordinator. It is used while this node leads.
	Herder *herder.Herder
	// Leader returns where the leader answers REST (host:port), and whether that is this node, ready to act. An empty address: nobody
	// knows at the moment.
	Leader func(ctx context.Context) (addr string, self bool)
	// Fault says what keeps this node from storing the cluster's state, empty when nothing does.
	Fault func() string
	// Levels are the process's log levels.
	Levels *loglevel.Levels
	// NodeID is this node's, and Logs are the last log lines of the connectors that it has to do with.
	NodeID string
	Logs   *logring.Ring
	// FailedInputs has the inputs on which this node's functions have failed. It may be nil.
	FailedInputs *failed.Store
	// Nodes returns the other nodes.
	Nodes func(ctx context.Context) ([]Node, error)
	// Identify asks which node answers at a cluster address.
	Identify func(ctx context.Context, addr string) (id string, err error)
	// Data is the node's data directory.
	Data string
	// KafkaClusterID is the brokers' own id, as far as it is known.
	KafkaClusterID func() string
	// TLS, if set, makes REST https, here and on the nodes that requests are passed on to. ClientAuth says what clients must show.
	TLS        *tlsfile.Source
	ClientAuth tls.ClientAuthType
	// Logins are who may use REST; nil: everybody.
	Logins *login.Logins
	// SSO, if set, admits the users of a provider whose groups Logins lists.
	SSO  *sso.Provider
	CORS CORS
	// Advertise is REST's address as others reach it (host:port), if one was given; Self is the one that other nodes are
	// told.
	Advertise, Self string
	// NodeKey returns the key that signs requests between nodes, or nil if there is none yet.
	NodeKey func() []byte
	// Exposed says what strangers on the network could do with the node.
	Exposed func() []api.Exposure
	// Try runs a trial of functions on this node; nil where it is no worker.
	Try func(ctx context.Context, in *api.NodeTrial) (*api.NodeTried, error)
	// Ready says whether orchestrators should send work here, and if not, why.
	Ready func() (why string, ok bool)
	// Metrics are shown at /metrics, and get those of REST.
	Metrics *obs.Registry
	Logger  *slog.Logger
}

// Node is another node, with the addresses (host:port) that it advertises. Cluster is empty for one that is no coordinator.
type Node struct{ ID, REST, Cluster string }

// Limits of a request (I8).
const (
	maxBody    = 1 << 20
	leaderWait = 5 * time.Second
)

// Server is the REST server.
type Server struct {
	opts Options
	l    net.Listener
	http *http.Server
	// local: only this machine reaches the port.
	local bool
	// scheme is that of all nodes; toNodes carries requests to them.
	scheme  string
	toNodes http.RoundTripper
	// scrape answers with the node's metrics.
	scrape http.Handler
	// observe counts a request.
	observe obs.Observe
	// seen is who was logged.
	seen  seen
	board board
	// ending is closed when the server is about to end: streams would hold it up.
	ending chan struct{}
}

// New makes a server on a port that listens already; requests wait until Run.
func New(l net.Listener, o Options) *Server {
	s := &Server{
		opts: o, l: l, scheme: "http", toNodes: transport((&net.Dialer{}).DialContext),
		scrape: o.Metrics.Handler(o.Logger), observe: o.Metrics.Histogram(metricRequests), ending: make(chan struct{}),
	}
	if a, ok := l.Addr().(*net.TCPAddr); ok {
		s.local = a.IP.IsLoopback()
	}
	s.http = &http.Server{
		Handler: withScaler(s.Handler()), Protocols: &http.Protocols{},
		ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 30 * time.Second, WriteTimeout: 120 * time.Second,
		IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10, ErrorLog: slog.NewLogLogger(o.Logger.Handler(), slog.LevelDebug),
	}
	s.http.Protocols.SetHTTP1(true)
	s.http.Protocols.SetHTTP2(true)
	s.http.Protocols.SetUnencryptedHTTP2(true) // for the scaler's gRPC
	if o.TLS != nil {
		s.scheme, s.http.TLSConfig = "https", o.TLS.Server(o.ClientAuth, "h2", "http/1.1")
		s.toNodes = transport(o.TLS.DialContext)
	}
	return s
}

// transport carries requests to other nodes. One that is gone without a word must not hold them.
func transport(connect func(ctx context.Context, network, addr string) (net.Conn, error)) *http.Transport {
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		return connect(ctx, network, addr)
	}
	t := httpclient.Transport(httpclient.Options{DialTLS: dial, Proxy: httpclient.Direct})
	t.DialContext = dial
	return t
}

// Run serves until ctx ends; requests on their way get a few seconds to finish.
func (s *Server) Run(ctx context.Context) error {
	done := make(chan error, 1)
	go func() {
		if s.opts.TLS != nil {
			done <- s.http.ServeTLS(s.l, "", "")
			return
		}
		done <- s.http.Serve(s.l)
	}()
	select {
	case err := <-done:
		return fmt.Errorf("serve REST: %w", err)
	case <-ctx.Done():
	}
	close(s.ending)
	stop, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	if err := s.http.Shutdown(stop); err != nil {
		_ = s.http.Close()
	}
	if err := <-done; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve REST: %w", err)
	}
	return nil
}

// Handler returns the routes.
func (s *Server) Handler() http.Handler {
	routes := s.routes()
	return s.measured(routes, s.guarded(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if p := recover(); p != nil {
				if err, ok := p.(error); ok && errors.Is(err, http.ErrAbortHandler) {
					panic(p) // the client went away in the middle; the server knows what to do
				}
				s.opts.Logger.Error("REST handler panicked", "path", r.URL.Path, "panic", p)
				fail(w, http.StatusInternalServerError, "Internal error; the node's log has the details")
			}
		}()
		segs, err := segments(r)
		if err != nil {
			fail(w, http.StatusBadRequest, err.Error())
			return
		}
		if here := at(routes, segs); len(here) > 0 {
			s.serve(w, r, here)
			return
		}
		fail(w, http.StatusNotFound, "HTTP 404 Not Found")
	})))
}

// serve answers a request for a path that has these routes.
func (s *Server) serve(w http.ResponseWriter, r *http.Request, here []*route) {
	method := r.Method
	switch method {
	case http.MethodHead:
		method = http.MethodGet
	case http.MethodOptions:
		allow := strings.Join(methods(here), ",")
		w.Header().Set("Allow", allow)
		write(w, http.StatusOK, text{"text/plain", strings.ReplaceAll(allow, ",", ", ") + "\n"})
		return
	}
	i := slices.IndexFunc(here, func(x *route) bool { return x.method == method })
	if i < 0 {
		fail(w, http.StatusMethodNotAllowed, "HTTP 405 Method Not Allowed")
		return
	}
	found := here[i]
	if ct := r.Header.Get("Content-Type"); ct != "" && method != http.MethodGet && method != http.MethodDelete {
		if media, _, err := mime.ParseMediaType(ct); err != nil || media != cmp.Or(found.takes, jsonMedia) {
			fail(w, http.StatusUnsupportedMediaType, "HTTP 415 Unsupported Media Type")
			return
		}
	}
	if !accepts(r, found.media) {
		fail(w, http.StatusNotAcceptable, "HTTP 406 Not Acceptable")
		return
	}
	if found.raw != nil {
		found.raw(s, w, r)
		return
	}
	if found.takes != "" {
		until, c := time.Now().Add(uploadTime), http.NewResponseController(w)
		_ = c.SetReadDeadline(until) // where the connection knows no deadlines there is nothing to be put off
		_ = c.SetWriteDeadline(until)
	}
	release, err := s.limitBody(w, r, found)
	if err != nil {
		s.failed(w, r, err)
		return
	}
	defer release()
	if !found.local && !s.onLeader(w, r) {
		return
	}
	status, body, err := found.handle(s, r)
	if err == nil && r.Context().Value(reader{}) != nil {
		body = forReader(visible(s.rights(r), body))
	}
	switch {
	case errors.Is(err, raftnode.ErrNotLeader):
		// Leadership went while the request was on its way; nothing was changed.
		fail(w, http.StatusConflict, noLeader)
	case err != nil:
		s.failed(w, r, err)
	default:
		if i, ok := body.(*api.ConnectorInfo); ok && status == http.StatusCreated {
			w.Header().Set("Location", s.scheme+"://"+r.Host+"/connectors/"+url.PathEscape(i.Name))
		}
		write(w, status, body)
	}
}

// failed answers with an error.
func (s *Server) failed(w http.ResponseWriter, r *http.Request, err error) {
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		fail(w, http.StatusRequestEntityTooLarge, fmt.Sprintf("The request body is larger than %d bytes", large.Limit))
		return
	}
	hasClientLeft := errors.Is(err, context.Canceled) && r.Context().Err() != nil
	if fault.KindOf(err) == fault.Internal && !hasClientLeft {
		s.opts.Logger.Error("REST request failed", "method", r.Method, "path", r.URL.Path, "err", err)
	}
	out := api.Error{Code: fault.Status(err), Message: err.Error()}
	if e, ok := errors.AsType[*fault.Error](err); ok {
		out.Field = e.Field
	}
	write(w, out.Code, out)
}

// onLeader reports whether this node is to answer. If not it has passed the request on, or said why it can't.
func (s *Server) onLeader(w http.ResponseWriter, r *http.Request) bool {
	deadline := time.Now().Add(leaderWait)
	for {
		addr, self := s.opts.Leader(r.Context())
		switch {
		case self && s.opts.Herder != nil:
			return true
		case addr != "" && !self && s.canVouch() && time.Now().Before(deadline):
			if !s.forward(w, r, addr) {
				return false
			}
		case time.Now().After(deadline) || r.Context().Err() != nil:
			if why := s.fault(); why != "" {
				fail(w, http.StatusServiceUnavailable, why)
				return false
			}
			fail(w, http.StatusConflict, noLeader)
			return false
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// fault is what to tell when this node can't store the cluster's state.
func (s *Server) fault() string {
	if s.opts.Fault == nil {
		return ""
	}
	why := s.opts.Fault()
	if why == "" {
		return ""
	}
	return "This node cannot store the cluster's state: " + why + ". Free some space in its data directory; the node then continues by itself. All changes that it has confirmed are safe."
}

// noLeader is Kafka Connect's answer, which its clients take for one to try again.
const noLeader = "Cannot complete request momentarily due to no known leader URL, likely because a rebalance was underway."

// errMoved: somebody else leads by now, and the node that was asked has not answered.
var errMoved = errors.New("another node is now the leader")

// forward passes the request to the leader: a first hop says forward=true, a second forward=false, a third is refused. again: that node is gone, and
// whoever leads next can be asked the same.
func (s *Server) forward(w http.ResponseWriter, r *http.Request, leader string) (again bool) {
	q := r.URL.Query()
	next := "true"
	switch q.Get("forward") {
	case "true":
		next = "false"
	case "false":
		fail(w, http.StatusConflict, "Cannot complete request because of a conflicting operation (e.g. worker rebalance)")
		return false
	}
	q.Set("forward", next)
	host := r.Host
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	answered := make(chan struct{})
	go s.watchLeader(ctx, leader, answered, cancel)
	proxy := &httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL.Scheme, p.Out.URL.Host = s.scheme, leader
			p.Out.URL.RawQuery = q.Encode()
			p.Out.Host = host // so that Location names the node that was asked
			s.vouch(r, p.Out, leader)
		},
		ModifyResponse: func(resp *http.Response) error {
			close(answered)
			for name := range resp.Header {
				if strings.HasPrefix(name, "Access-Control-") || name == "Vary" {
					resp.Header.Del(name) // this node's own are there
				}
			}
			return nil
		},
		Transport: s.toNodes,
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
				s.failed(w, r, err)
				return
			}
			op, _ := errors.AsType[*net.OpError](err)
			switch away := op != nil && op.Op == "dial" || context.Cause(ctx) == errMoved; { //nolint:errorlint // it is as it was given
			case away && (r.Method == http.MethodGet || r.Method == http.MethodHead):
				again = true
			case away:
				fail(w, http.StatusConflict, noLeader)
			default:
				fail(w, http.StatusInternalServerError, "IO Error trying to forward REST request: "+err.Error())
			}
		},
		ErrorLog: slog.NewLogLogger(s.opts.Logger.Handler(), slog.LevelDebug),
	}
	proxy.ServeHTTP(w, r.WithContext(ctx))
	return again
}

// watchLeader gives a forwarded request up when another node has led for a second and there is no answer: a machine that is gone refuses nothing.
func (s *Server) watchLeader(ctx context.Context, leader string, answered <-chan struct{}, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	for moved := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-answered:
			return
		case <-tick.C:
		}
		if addr, self := s.opts.Leader(ctx); !self && (addr == "" || addr == leader) {
			moved = 0
		} else if moved++; moved == 4 {
			cancel(errMoved)
			return
		}
	}
}

func segments(r *http.Request) ([]string, error) {
	path := strings.TrimSuffix(strings.TrimPrefix(r.URL.EscapedPath(), "/"), "/")
	if path == "" {
		return nil, nil
	}
	segs := strings.Split(path, "/")
	for i, s := range segs {
		u, err := url.PathUnescape(s)
		if err != nil || u == "" {
			return nil, fault.New(fault.Invalid, "Bad path: empty or wrongly escaped segment")
		}
		segs[i] = u
	}
	return segs, nil
}

func seg(r *http.Request, i int) string {
	segs, _ := segments(r)
	return segs[i]
}

func write(w http.ResponseWriter, status int, body any) {
	if body == nil {
		w.WriteHeader(status)
		return
	}
	if t, ok := body.(text); ok {
		w.Header().Set("Content-Type", t.media)
		w.WriteHeader(status)
		_, _ = io.WriteString(w, t.body)
		return
	}
	w.Header().Set("Content-Type", jsonMedia)
	w.WriteHeader(status)
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	_ = e.Encode(body)
}

// text is a body that is no JSON.
type text struct{ media, body string }

const (
	jsonMedia = "application/json"
	octets    = "application/octet-stream"
)

func fail(w http.ResponseWriter, status int, message string) {
	write(w, status, api.Error{Code: status, Message: message})
}

// body reads a JSON body strictly: unknown members and anything after it are refused.
func body(r *http.Request, v any) error {
	d := json.NewDecoder(r.Body)
	d.UseNumber()
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		var large *http.MaxBytesError
		switch {
		case errors.As(err, &large):
			return err
		case errors.Is(err, io.EOF):
			return fault.New(fault.Invalid, "The request needs a JSON body")
		}
		return fault.New(fault.Invalid, "The request body is invalid for this endpoint: %s", misread(err))
	}
	if d.More() {
		return fault.New(fault.Invalid, "The request body has extra text after its JSON value")
	}
	return nil
}

// misread says what is wrong with a body in JSON's words, not in Go's.
func misread(err error) string {
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Sprintf("the JSON is invalid from byte %d on: %v", syntax.Offset, err)
	}
	kind, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return strings.TrimPrefix(err.Error(), "json: ")
	}
	what := cmp.Or(kind.Field, "it")
	switch kind.Type.Kind() {
	case reflect.String:
		return fmt.Sprintf("%s must be text, not %s", what, kind.Value)
	case reflect.Slice:
		return fmt.Sprintf("%s must be a list, not %s", what, kind.Value)
	case reflect.Bool:
		return fmt.Sprintf("%s must be true or false, not %s", what, kind.Value)
	case reflect.Struct, reflect.Map:
		return fmt.Sprintf("%s must be an object, not %s", what, kind.Value)
	default:
		return fmt.Sprintf("%s must be a number, not %s", what, kind.Value)
	}
}

// scalars turns the values of a config into text, as Connect does: numbers and booleans are taken, objects and lists are not. Keys whose
// value is null come apart: they are an error of the config, not of the request.
func scalars(in api.GivenConfig) (given map[string]string, nulls []string, err error) {
	if in == nil {
		return nil, nil, fault.New(fault.Invalid, "The request needs a config: an object with the connector's keys")
	}
	given = make(map[string]string, len(in))
	for k, v := range in {
		switch x := v.(type) {
		case string:
			given[k] = x
		case json.Number:
			given[k] = x.String()
		case bool:
			given[k] = strconv.FormatBool(x)
		case nil:
			nulls = append(nulls, k)
		default:
			return nil, nil, fault.New(fault.Invalid, "Invalid value for configuration %s: a config value must be text, a number or a boolean, not an object or a list", k)
		}
	}
	slices.Sort(nulls)
	return given, nulls, nil
}

func (s *Server) setTarget(t commandv1.TargetState, status int) handler {
	return func(s *Server, r *http.Request) (int, any, error) {
		return status, nil, s.opts.Herder.ConnectorManager.SetTarget(r.Context(), seg(r, 1), t)
	}
}
