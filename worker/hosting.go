package worker

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"time"

	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/fleet"
	"github.com/millrace/millrace/internal/function/hosting"
	"github.com/millrace/millrace/internal/host/cgroup"
	"github.com/millrace/millrace/internal/telemetry/loglevel"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/runner"
	"github.com/millrace/millrace/worker/transform"
)

const vouchTimeout = 3 * time.Second

func newHost(w *Worker) *hosting.Host {
	room := fleet.Room{Cores: runtime.GOMAXPROCS(0), Max: w.opts.InstancesMax}
	if memory := cgroup.Own(); memory != nil {
		room.Bytes = memory.Limit() / 2 // the other half is for the tasks
	}
	return &hosting.Host{
		Machine: hosting.NewMachine(room), Vouch: w.vouch,
		Lease: func() hosting.Lease { return w.lease.Hold().Left },
	}
}

// newOwner returns the placement of a task's instances.
func newOwner(w *Worker, a *clusterv1.Assignment, d runner.Deps) *hosting.Owner {
	o := &hosting.Owner{
		Unit: a.Unit, Epoch: a.Epoch, Machine: w.host.Machine, Lease: d.Lease.Left, Dial: w.opts.Dial, Logger: d.Logger,
		Pinned:  w.lease.Pinned,
		Hosts:   func() []*clusterv1.FunctionHost { return d.Progress.Deployed.Now().GetHosts() },
		NodeKey: w.NodeKey,
	}
	if o.Dial == nil {
		o.Dial = new(net.Dialer).DialContext
	}
	return o
}

// vouch asks the leader which version to run for another worker's request.
func (w *Worker) vouch(ctx context.Context, request *clusterv1.VouchRequest) (hosting.Launch, error) {
	if id := w.opts.Node.Id; request.Host != id {
		return nil, fmt.Errorf("the address leads to worker %s; set --cluster-advertise on worker %s", id, request.Host)
	}
	ctx, cancel := context.WithTimeout(ctx, vouchTimeout)
	defer cancel()
	response, err := w.client.Vouch(ctx, request)
	if err != nil {
		return nil, fmt.Errorf("the leader does not confirm the instance: %s", status.Convert(err).Message())
	}
	return func(ctx context.Context, meter func(fleet.Sample)) (hosting.Process, error) {
		// With these attributes, the output appears in the logs of the connector and the function.
		log := w.opts.Logger.With("connector", request.Unit.Connector, "epoch", request.Epoch).
			With("task", request.Unit.Task)
		context.AfterFunc(ctx, func() { loglevel.Release(log) })
		d := runner.Deps{Functions: w.opts.Functions, Secrets: &config.Secrets{}, Progress: runner.NewProgress()}
		d.Logger = d.Secrets.Logger(log)
		return transform.Hosted(response.Version, d, w.code.Use)(ctx, meter)
	}, nil
}

// drainHost waits until the hosted instances have finished their open calls.
func (w *Worker) drainHost(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, w.opts.DrainTime+w.opts.Grace)
	defer cancel()
	w.host.Drain(ctx)
}
