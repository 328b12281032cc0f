package transform

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/millrace/millrace/internal/telemetry/tracing"
	"github.com/millrace/millrace/worker/plugin"
)

// Process is a function's running process, on any worker. Its methods are safe for concurrent use.
type Process interface {
	// Addr returns the gRPC address. That of a Dialer only appears in messages.
	Addr() string
	// Done is closed when the process has ended, at the latest when Stop returns.
	Done() <-chan struct{}
	// Failure says why it has ended. It may wrap pipe.ErrInstanceLost or plugin.ErrMemoryLimit.
	Failure() error
	// Stop kills the process after grace, and returns when it can no longer run. It may be repeated.
	Stop(grace time.Duration)
	// Worker returns the id of the process's worker, or "" for this one.
	Worker() string
	// Fenced reports whether only a new process may be able to read a new file.
	Fenced() bool
}

// Dialer is implemented by a Process that makes its own connections, such as through a tunnel.
type Dialer interface {
	// Dial returns a connection to the function's socket. The connection outlives the context.
	Dial(context.Context) (net.Conn, error)
}

// startProcess starts Command in Dir on this worker, and waits until it answers.
func startProcess(ctx context.Context, o *Options, meter func(plugin.Metered)) (*plugin.Process, error) {
	return plugin.Start(ctx, plugin.Options{
		Command: o.Command, Dir: o.Dir, Env: tracing.FunctionEnv(o.Env), Ready: describes,
		StartTimeout: o.StartTimeout, Limits: o.Limits, Private: o.Private, Meter: meter, Logger: o.Logger,
	})
}

func (o *Options) launch(ctx context.Context) (Process, error) {
	if o.Launch != nil {
		return o.Launch(ctx)
	}
	return startProcess(ctx, o, meter(o.Usage))
}

func dialThrough(tunnel Dialer) (*grpc.ClientConn, error) {
	return dialWith("passthrough:///localhost", insecure.NewCredentials(),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return tunnel.Dial(ctx) }))
}
