package transform

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/millrace/millrace/connectors"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/proto/transform/codec"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
	"github.com/millrace/millrace/worker/plugin"
)

// errRefused: the function says no to its config or protocol; trying again is no use.
var errRefused = errors.New("the function rejects its config")

// startSession starts the function, or connects to it, and gives it its config.
func startSession(ctx context.Context, o *Options) (*session, error) {
	if len(o.Command) > 0 {
		p, err := o.launch(ctx)
		if err != nil {
			command := config.ShownCommand(o.Command)
			return nil, connectors.Retriable(fmt.Errorf("cannot start function %q: %w", command, err))
		}
		return openSession(ctx, o, p, p.Addr())
	}
	if len(o.Addresses) == 0 {
		return nil, errors.New("the function has neither a command nor an address")
	}
	var errs []error
	first := turn.Add(1)
	for i := range o.Addresses {
		s, err := openSession(ctx, o, nil, o.Addresses[(first+uint64(i))%uint64(len(o.Addresses))])
		if err == nil || errors.Is(err, errRefused) || ctx.Err() != nil {
			return s, err
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// turn is whose turn it is of several addresses.
var turn atomic.Uint64

// openSession connects to a function that runs. If that fails, it stops proc, which may be nil.
func openSession(ctx context.Context, o *Options, proc Process, addr string) (*session, error) {
	s := &session{opts: o, proc: proc}
	if !o.Destination {
		s.stale = &staleRecords{converters: o.Converters, places: o.columns.sharedPlaces()}
	}
	d, err := s.describe(ctx, addr)
	if err == nil {
		err = s.adopt(ctx, d)
	}
	if err == nil {
		err = s.configure(ctx)
	}
	if err != nil {
		if lost := s.stop(); lost != nil {
			err = connectors.Retriable(lost)
		}
		return nil, err
	}
	o.Logger.Info("function started", "function", s.name, "version", cmp.Or(o.version, d.Version))
	return s, nil
}

func (s *session) describe(ctx context.Context, addr string) (d *transformv1.DescribeResponse, err error) {
	s.conn, err = s.dial(addr)
	if err != nil {
		return nil, fmt.Errorf("function at %s: %w", addr, err)
	}
	ctx, cancel := context.WithTimeout(ctx, s.opts.StartTimeout)
	defer cancel()
	wait := grpc.WaitForReady(len(s.opts.Addresses) < 2) // where there is another address, it is asked next
	d, err = transformv1.NewTransformClient(s.conn).Describe(ctx, &transformv1.DescribeRequest{}, wait)
	if err != nil {
		return nil, connectors.Retriable(fmt.Errorf("the function at %s does not describe itself: %w", addr, err))
	}
	return d, nil
}

// adopt prepares the session for the function's declared options.
func (s *session) adopt(ctx context.Context, d *transformv1.DescribeResponse) (err error) {
	s.name, s.recordsMax, s.concurrency = d.Name, s.opts.MaxRecords, int(min(d.Concurrency, fullWidth))
	if !s.opts.Named {
		s.opts.Usage.Is(d.Name, d.Version)
	}
	for _, k := range d.Config {
		if k.Secret {
			s.secretKeys = append(s.secretKeys, k.Name)
		}
	}
	if n := int(d.MaxBatchRecords); n > 0 {
		s.recordsMax, s.takesLists = min(s.recordsMax, n), true
	}
	// A state's key orders the changes, and only a batch's groups know that key.
	if d.Changes.GetState() || len(d.Changes.GetStateKey()) > 0 || s.opts.hasEvents() {
		s.concurrency = min(s.concurrency, 1)
	}
	if s.concurrency > 0 {
		s.changeTimeout = s.opts.changeTimeout()
	}
	if err := s.checkConfig(d); err != nil {
		return err
	}
	if err := noteTraits(ctx, d.Changes); err != nil {
		return err
	}
	if err := s.opts.checkKind(d); err != nil {
		return err
	}
	if d.Changes != nil {
		s.changes, err = newChangeCaller(ctx, s.opts, d.Changes)
	}
	return err
}

func (s *session) configure(ctx context.Context) (err error) {
	s.stream, err = openStream(ctx, transformv1.NewTransformClient(s.conn), s.concurrency > 1)
	if err != nil {
		return connectors.Retriable(fmt.Errorf("cannot open function %s: %w", s.name, err))
	}
	o := s.opts
	request := &transformv1.ApplyRequest_Configure{Configure: &transformv1.Configure{
		Config: o.Config, Connector: o.Connector, Task: int32(o.Task), Changes: true, Destination: o.Destination,
		Bundles: s.concurrency > 1, ChangeTimeoutMs: s.changeTimeout.Milliseconds(), Restarts: s.proc != nil,
		Transactions: s.takesTransactions(),
	}}
	answer, err := s.await(ctx, s.stream.post(configureID, &transformv1.ApplyRequest{Kind: request}), o.StartTimeout,
		"if its init needs longer, "+plugin.StartTimeoutAdvice)
	switch c := answer.GetConfigured(); {
	case err != nil:
		return connectors.Retriable(fmt.Errorf("cannot configure function %s: %w", s.name, cmp.Or(s.findCrash(), err)))
	case c == nil:
		return fmt.Errorf("function %s did not answer its configuration", s.name)
	case c.Error != "":
		return fmt.Errorf("%w: %s", errRefused, c.Error)
	}
	return nil
}

// checkConfig compares the pipeline's function.config.* with the function's declared keys.
func (s *session) checkConfig(d *transformv1.DescribeResponse) error {
	if len(d.Config) == 0 {
		return nil // it declares nothing, so nothing can be said
	}
	var bad []string
	known := map[string]bool{}
	for _, k := range d.Config {
		known[k.Name] = true
		if _, given := s.opts.Config[k.Name]; k.Required && !given {
			bad = append(bad, fmt.Sprintf("A value is missing for %s.", spec.ConfigPrefix+k.Name))
		}
	}
	for k := range s.opts.Config {
		if !known[k] {
			bad = append(bad, fmt.Sprintf("Unknown key %q: function %s has no such setting.",
				spec.ConfigPrefix+k, d.Name))
		}
	}
	if len(bad) > 0 {
		return fmt.Errorf("%w: %s", errRefused, strings.Join(bad, " "))
	}
	return nil
}

func (s *session) dial(addr string) (*grpc.ClientConn, error) {
	if tunnel, ok := s.proc.(Dialer); ok {
		return dialThrough(tunnel)
	}
	if s.opts.TLS == nil || s.proc != nil {
		return dial(addr)
	}
	return dialWith(addr, credentials.NewTLS(s.opts.TLS.Client()))
}

func dial(addr string) (*grpc.ClientConn, error) {
	return dialWith(addr, insecure.NewCredentials())
}

func dialWith(addr string, c credentials.TransportCredentials, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient(addr, append(more, grpc.WithTransportCredentials(c),
		grpc.WithInitialWindowSize(window), grpc.WithInitialConnWindowSize(window),
		grpc.WithReadBufferSize(buffer), grpc.WithWriteBufferSize(buffer),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage),
			grpc.ForceCodecV2(codec.New())))...)
}

// describes asks whether a function answers on addr.
func describes(ctx context.Context, addr string) error {
	conn, err := dial(addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = transformv1.NewTransformClient(conn).Describe(ctx, &transformv1.DescribeRequest{})
	return err
}
