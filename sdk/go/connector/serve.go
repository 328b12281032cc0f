package connector

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/proto/connector/codec"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

const (
	// window is how much may be on its way to the program, in bytes.
	window = 4 << 20
	// buffer is how much is read or written at a time, in bytes.
	buffer = 256 << 10
	// aliveEvery is how often a task without news shows that it is alive.
	aliveEvery = 5 * time.Second
)

// Serve serves all connectors that are registered in package connectors, until Millrace ends the program. It does not
// return.
func Serve() {
	if err := serve(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func serve() error {
	var classes []string
	for _, p := range connectors.All() {
		classes = append(classes, p.Class)
	}
	if len(classes) == 0 {
		return errors.New("no connector is registered: call connectors.Register, RegisterReader or RegisterWriter in an init function")
	}
	address := os.Getenv("MILLRACE_LISTEN")
	if address == "" {
		return fmt.Errorf("this program has connectors for Millrace: %s\nA node starts it. Put it beside the millrace binary with a name that begins with millrace-, or into a folder of --plugin.path",
			strings.Join(classes, ", "))
	}
	if p := os.Getenv("MILLRACE_PROTOCOL"); p != "1" {
		return fmt.Errorf("Millrace uses protocol %q, but this program only supports 1", p) //nolint:staticcheck // a name
	}
	network, path := "tcp", address
	if rest, ok := strings.CutPrefix(address, "unix://"); ok {
		network, path = "unix", rest
	}
	l, err := (&net.ListenConfig{}).Listen(context.Background(), network, path)
	if err != nil {
		return fmt.Errorf("cannot listen on %s: %w", address, err)
	}
	s := grpc.NewServer(
		// A message is as large as a topic's largest record.
		grpc.MaxRecvMsgSize(math.MaxInt32), grpc.MaxSendMsgSize(math.MaxInt32), grpc.ForceServerCodecV2(codec.New()),
		grpc.InitialWindowSize(window), grpc.InitialConnWindowSize(window),
		grpc.ReadBufferSize(buffer), grpc.WriteBufferSize(buffer),
	)
	connectorv1.RegisterConnectorServer(s, &Server{})
	connectorv1.RegisterTargetsServer(s, targets{})
	// A connector holds little and gets one batch after the other, so Go's collector would run all the time. This memory
	// is never touched, and so never there; it only makes the heap look larger.
	ballast := make([]byte, 32<<20)
	defer runtime.KeepAlive(&ballast)
	go func() {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		ended := make(chan struct{})
		go func() {
			_, _ = io.Copy(io.Discard, os.Stdin)
			close(ended)
		}()
		select {
		case <-ctx.Done():
		case <-ended:
		}
		s.Stop()
	}()
	return s.Serve(l)
}

// Server serves the registered connectors over gRPC. Serve uses it, and so can tests.
type Server struct {
	connectorv1.UnimplementedConnectorServer
}

// Describe implements the contract.
func (*Server) Describe(_ context.Context, q *connectorv1.DescribeRequest) (*connectorv1.DescribeResponse, error) {
	d := &connectorv1.DescribeResponse{}
	if !q.Brief {
		for _, p := range connectors.All() {
			d.Classes = append(d.Classes, classOf(p))
		}
	}
	return d, nil
}

// pluginOf finds the class of a config.
func pluginOf(config map[string]string) (*connectors.Plugin, error) {
	p, ok := connectors.Lookup(config["connector.class"])
	if !ok {
		return nil, status.Errorf(codes.InvalidArgument, "this program has no connector class %q", config["connector.class"])
	}
	return p, nil
}

// Validate implements the contract.
func (*Server) Validate(ctx context.Context, q *connectorv1.ValidateRequest) (*connectorv1.ValidateResponse, error) {
	p, err := pluginOf(q.Config)
	if err != nil {
		return nil, err
	}
	out := &connectorv1.ValidateResponse{}
	err = guard(func() error {
		_, problems := p.Spec.Parse(q.Config)
		if len(problems) == 0 && p.Validate != nil {
			problems = p.Validate(ctx, q.Config)
		}
		for _, x := range problems {
			out.Keys = append(out.Keys, &connectorv1.CheckedKey{
				Name: x.Key, Visible: true, Errors: []string{plain(x.Message)}, Mentions: codec.MentionsMessage(x.Mentions),
			})
		}
		return nil
	})
	if err != nil {
		return nil, status.Error(codes.Internal, plain(err.Error()))
	}
	return out, nil
}

// CheckOffsets implements the contract.
func (*Server) CheckOffsets(
	_ context.Context, q *connectorv1.CheckOffsetsRequest,
) (*connectorv1.CheckOffsetsResponse, error) {
	p, err := pluginOf(q.Config)
	if err != nil {
		return nil, err
	}
	out := &connectorv1.CheckOffsetsResponse{}
	err = guard(func() error {
		for _, m := range q.Offsets {
			o, err := offsetOf(m)
			if err == nil && p.CheckOffset != nil {
				err = p.CheckOffset(q.Config, o)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		out.Error = plain(err.Error())
	}
	return out, nil
}

// panicked is the panic of a connector's code as an error.
type panicked struct {
	value any
	stack []byte
}

func (p *panicked) Error() string { return fmt.Sprintf("panic: %v", p.value) }

// guard calls f and returns its error, or its panic as one.
func guard(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = &panicked{p, debug.Stack()}
		}
	}()
	return f()
}

// failure is an error as Millrace decides by it.
func failure(err error) *connectorv1.Failure {
	f := &connectorv1.Failure{
		Message: plain(err.Error()), Restart: connectors.WantsRestart(err),
		Retriable: connectors.IsRetriable(err) || errors.Is(err, context.DeadlineExceeded),
	}
	f.Mentions = mentionsOf(err)
	code, action := connectors.CodeOf(err)
	f.Code, f.Action = plain(string(code)), plain(string(action))
	if b, ok := errors.AsType[*connectors.BlockedError](err); ok {
		f.Blocked = &connectorv1.Blocked{Table: plain(b.Table), Topic: b.Topic, Partition: b.Partition, Offset: b.Offset}
	}
	if p, ok := errors.AsType[*panicked](err); ok {
		f.Trace = plain(string(p.stack))
	}
	return f
}

// mentionsOf returns the keys that an error names, or nil.
func mentionsOf(err error) *connectorv1.Mentions {
	return codec.MentionsMessage(configdef.MentionsOf(err).Within(err.Error()))
}

// plain is text that can be sent: gRPC ends a stream with text that is not UTF-8.
func plain(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// life is what the tasks of sources and sinks have in common. M is what the program sends.
type life[M any] struct {
	stream   interface{ SendMsg(m any) error }
	progress func(*connectorv1.Progress) *M

	sending sync.Mutex // guards: the stream's sending half

	news   chan map[string]string // the newest detail
	beat   chan struct{}
	latest time.Time // owned by tell

	findings *findings
}

func newLife[M any](stream interface{ SendMsg(m any) error }, progress func(*connectorv1.Progress) *M) *life[M] {
	return &life[M]{
		stream: stream, progress: progress, news: make(chan map[string]string, 1),
		beat: make(chan struct{}, 1), findings: newFindings(),
	}
}

// send sends a message and waits while Millrace is not ready for more.
func (l *life[M]) send(m *M) error { return l.sendRaw(m) }

func (l *life[M]) sendRaw(m any) error {
	l.sending.Lock()
	defer l.sending.Unlock()
	return l.stream.SendMsg(m)
}

// tell sends what report and moved leave, until ctx ends. They never wait for the stream.
func (l *life[M]) tell(ctx context.Context) {
	for {
		p := &connectorv1.Progress{}
		select {
		case <-ctx.Done():
			return
		case p.Detail = <-l.news:
		case <-l.findings.changed:
			if p.Findings = l.findings.take(); len(p.Findings) > 0 && l.send(l.progress(p)) != nil {
				return
			}
			continue
		case <-l.beat:
			if time.Since(l.latest) < time.Second {
				continue
			}
		}
		l.latest = time.Now()
		if l.send(l.progress(p)) != nil {
			return
		}
	}
}

func (l *life[M]) report(detail map[string]string) {
	out := make(map[string]string, len(detail))
	for k, v := range detail {
		out[plain(k)] = plain(v)
	}
	for {
		select {
		case l.news <- out:
			return
		default:
		}
		select {
		case <-l.news: // an older one
		default:
		}
	}
}

func (l *life[M]) moved() {
	select {
	case l.beat <- struct{}{}:
	default:
	}
}

// context is what a task learns about itself.
func (l *life[M]) context(o *connectorv1.Open) connectors.TaskContext {
	return connectors.TaskContext{
		Connector: o.Connector, Task: int(o.Task), Tasks: int(o.Tasks), Epoch: o.Epoch, Config: o.Config,
		Logger: slog.New(slog.NewJSONHandler(os.Stderr, nil)).With("task", o.Task),
		Report: l.report, Moved: l.moved, Findings: l.findings.set,
	}
}

// classOf describes a plugin.
func classOf(p *connectors.Plugin) *connectorv1.Class {
	c := &connectorv1.Class{
		Name: p.Class, Aliases: p.Aliases, Version: p.Version, Doc: p.Doc, Kind: connectorv1.Kind_KIND_SOURCE,
		KeyConverter: p.KeyConverter, ValueConverter: p.ValueConverter,
		Rows: p.Rows, Transactions: p.Transactions, DeletesOffsets: p.OffsetsEnd, ChecksOffsets: p.CheckOffset != nil,
	}
	switch {
	case p.NewPlanner != nil:
		c.Planning = connectorv1.Planning_PLANNING_LIVE
	case p.Plan != nil:
		c.Planning = connectorv1.Planning_PLANNING_ONCE
	}
	if p.Kind == connectors.KindSink {
		c.Kind = connectorv1.Kind_KIND_SINK
		t := p.NewSink()
		_, c.KeepsOffsets = t.(connectors.Durable)
		_, c.Gathers = t.(connectors.Gatherer)
		_, c.FollowsTables = t.(connectors.TableFollower)
		_, c.PlansTargets = t.(connectors.TargetPlanner)
		_, c.ScansTables = t.(connectors.TableScanner)
	}
	groups := map[string]int32{}
	for _, k := range p.Spec.Keys() {
		if k.Pattern != nil || k.Hidden {
			continue // the program knows them, and no form shows them
		}
		groups[k.Group]++
		m := &connectorv1.ConfigKey{
			Name: k.Name, Type: string(k.Type), Doc: k.Doc, Required: k.Required, Importance: string(k.Importance),
			Group: k.Group, OrderInGroup: groups[k.Group], Width: string(k.Width), DisplayName: k.Display,
			Dependents: p.Spec.Dependents(k.Name), OneOf: slices.Clone(k.OneOf), Example: k.Example, Prefix: k.Prefix,
		}
		if !k.Required && !k.NoDefault && !k.Prefix {
			m.DefaultValue = &k.Default
		}
		if k.HasMin {
			m.Min = &k.Min
		}
		if k.HasMax {
			m.Max = &k.Max
		}
		c.Config = append(c.Config, m)
	}
	return c
}
