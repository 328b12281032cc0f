package transform

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors/configdef"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/fleet"
	"github.com/millrace/millrace/internal/function/hosting"
	"github.com/millrace/millrace/internal/kafka"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/plugin"
	"github.com/millrace/millrace/worker/runner"
)

// retireGrace is the time that an idle process gets to end when its host drains.
const retireGrace = 2 * time.Second

// placer opens the instances of one version. With auto, it chooses their workers.
type placer struct {
	opts   Options
	deps   runner.Deps
	tables string
	// version is the digest of a deployed version, or else the command.
	version string
	// isAuto is asked for each instance, because a plan outlives a change of the scale.
	isAuto func() bool
}

// complete sets the plan's functions that open instances.
func (p *placer) complete(plan *pipe.Plan) {
	plan.Open = func(ctx context.Context) (pipe.Function, error) { return p.open(ctx, true) }
	if p.canPlace() {
		plan.OpenExtra = func(ctx context.Context) (pipe.Function, error) { return p.open(ctx, false) }
	}
}

func (p *placer) canPlace() bool { return p.deps.Fleet != nil && len(p.opts.Command) > 0 }

func (p *placer) open(ctx context.Context, first bool) (pipe.Function, error) {
	o, instance := p.opts, &placed{placer: p, first: first}
	if p.canPlace() && p.isAuto() {
		o.Launch = instance.launch
	}
	f, err := forTables(p.tables, opener(o))(ctx)
	switch {
	case err != nil && instance.remote.Load():
		o.Logger.Warn("cannot open the function on another worker", "err", err)
		return nil, pipe.ErrNoCapacity // one bad host must not fail the task
	case errors.Is(err, hosting.ErrNoRoom):
		return nil, pipe.ErrNoCapacity
	case err != nil:
		return nil, p.deps.Secrets.Error(err)
	case first || o.Launch == nil:
		return f, nil
	}
	instance.Function = f
	return instance, nil
}

// placed is an instance whose process may run on another worker.
type placed struct {
	pipe.Function
	placer *placer
	first  bool
	remote atomic.Bool

	calls   sync.RWMutex // guards retired; each open call holds it for reading
	retired bool
}

// launch starts the process, also after a crash.
func (p *placed) launch(ctx context.Context) (Process, error) {
	owner, o := p.placer.deps.Fleet, p.placer.opts
	if err := p.placer.deps.Lease.Check(); err != nil {
		return nil, err
	}
	count := meter(o.Usage)
	instance := hosting.Spec{
		Version: p.placer.version, First: p.first, Launch: launcher(o, p.placer.deps.Secrets),
		Meter: func(s fleet.Sample) { count(plugin.Metered(s)) },
	}
	local, err := owner.StartLocal(ctx, instance)
	if err == nil {
		go p.retireOnDrain(local, local.Draining())
		return localProcess{local}, nil
	}
	if !errors.Is(err, hosting.ErrNoRoom) || !o.Named {
		return nil, forPool(err)
	}
	remote, err := owner.StartRemote(ctx, instance)
	if err != nil {
		return nil, forPool(err)
	}
	p.remote.Store(true)
	go p.retireOnDrain(remote, remote.Draining())
	return remoteProcess{remote}, nil
}

// retireOnDrain stops a process after its open calls if its worker asks. It ends with the process.
func (p *placed) retireOnDrain(process Process, draining <-chan struct{}) {
	select {
	case <-process.Done():
	case <-draining:
		p.calls.Lock()
		p.retired = true
		p.calls.Unlock()
		process.Stop(retireGrace)
	}
}

// Apply implements pipe.Function.
func (p *placed) Apply(ctx context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	p.calls.RLock()
	defer p.calls.RUnlock()
	if p.retired {
		return nil, pipe.ErrInstanceLost
	}
	return p.Function.Apply(ctx, in)
}

// Profile returns that of the function.
func (p *placed) Profile() pipe.Profile { return pipe.ProfileOf(p.Function) }

// TakesDrafts reports whether the function does.
func (p *placed) TakesDrafts() bool { return pipe.TakesDrafts(p.Function) }

// TakesSamples reports whether the function does.
func (p *placed) TakesSamples() bool {
	inner, ok := p.Function.(interface{ TakesSamples() bool })
	return ok && inner.TakesSamples()
}

type localProcess struct{ *hosting.Local }

func (p localProcess) Failure() error { return forPool(p.Local.Failure()) }

type remoteProcess struct{ *hosting.Remote }

func (p remoteProcess) Failure() error { return forPool(p.Remote.Failure()) }

// forPool translates the errors of package hosting. An instance without room to restart is lost.
func forPool(err error) error {
	switch {
	case errors.Is(err, hosting.ErrLost), errors.Is(err, hosting.ErrNoRoom):
		return hosting.Mark(err, pipe.ErrInstanceLost)
	case errors.Is(err, hosting.ErrMemoryLimit):
		return hosting.Mark(err, plugin.ErrMemoryLimit)
	}
	return err
}

// Hosted returns the start of a version for another worker's task. It uses this worker's rights,
// secrets and logger from d.
func Hosted(version *clusterv1.FunctionVersion, d runner.Deps, files Files) hosting.Launch {
	return func(ctx context.Context, meter func(fleet.Sample)) (hosting.Process, error) {
		given := map[string]string{spec.Output: "none"}
		maps.Copy(given, version.GetSettings())
		d.Secrets.Learn(given)
		v, _, problems := config.Parse(spec.Spec(), given)
		if len(problems) > 0 {
			return nil, d.Secrets.Error(configdef.AsError(problems))
		}
		o, err := optionsOf(v, d)
		if err != nil {
			return nil, d.Secrets.Error(err)
		}
		if len(o.Command) == 0 {
			return nil, fmt.Errorf("version %s has no command", version.Version)
		}
		o.Files = files.of(version)
		return launcher(o, d.Secrets)(ctx, meter)
	}
}

// launcher returns a start on this worker, which keeps the version's files until the process ends.
func launcher(options Options, secrets *config.Secrets) hosting.Launch {
	return func(ctx context.Context, meter func(fleet.Sample)) (_ hosting.Process, err error) {
		o, release := options, func() {}
		if o.Files != nil {
			o.Dir, release, err = o.Files(ctx)
			if err != nil {
				return nil, err
			}
		}
		process, err := startProcess(ctx, &o, func(m plugin.Metered) { meter(fleet.Sample(m)) })
		if err != nil {
			release()
			return nil, secrets.Error(err)
		}
		go func() { <-process.Done(); release() }()
		return launched{process, secrets}, nil
	}
}

// launched is a process whose failure may leave this worker.
type launched struct {
	*plugin.Process
	secrets *config.Secrets
}

func (l launched) Failure() error {
	err := l.secrets.Error(l.Process.Failure())
	if errors.Is(err, plugin.ErrMemoryLimit) {
		return hosting.Mark(err, hosting.ErrMemoryLimit)
	}
	return err
}
