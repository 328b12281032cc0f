package pipelinecheck

import (
	"context"
	"errors"
	"maps"
	"sync/atomic"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/remote"
)

// The leader's calls to the worker that probes a target. orderLogin is the first.
const (
	orderLogin  = remote.Method[stored.Member, []string]("login")
	orderScreen = remote.Method[[]*probe, []*probe]("screen")
	orderProbe  = remote.Method[probe, *probe]("probe")
)

// placementTimeout leaves time for other workers after a login that hangs.
const placementTimeout = 3 * probeTimeout

var errNoLogin = errors.New("the worker has no connection to the target")

// prober is the leader's handle of a worker's connection to a target.
type prober struct {
	target stored.Member
	// job is nil while there is no connection.
	job *remote.Job
}

func (p *prober) isFor(m stored.Member) bool {
	return p.target.Name == m.Name && wanted(p.target) == wanted(m) && maps.Equal(p.target.Config, m.Config)
}

// open has a worker log in. It reads the secrets again.
func (p *prober) open(ctx context.Context, workers *remote.Dispatcher) (err error) {
	ctx, cancel := context.WithTimeout(ctx, placementTimeout)
	defer cancel()
	p.job, err = workers.Open(ctx, remote.Request{
		Key: "probes of " + p.target.Name, IsIdle: true,
		Connectors: []remote.Connector{{Name: p.target.Name, Config: p.target.Config}},
		Prepare: func(ctx context.Context, l *remote.Link) ([]string, error) {
			return orderLogin.Call(ctx, l, p.target)
		},
	})
	return err
}

func (p *prober) close() {
	if p.job != nil {
		p.job.Close()
		p.job = nil
	}
}

// screen has the worker run screenCopies.
func (p *prober) screen(ctx context.Context, before []*probe) ([]*probe, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return orderScreen.Call(ctx, p.job.Link, before)
}

// probeCopy asks the worker for a copy's current state. It returns nil after a failure.
func (p *prober) probeCopy(ctx context.Context, before *probe) *probe {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	now, _ := orderProbe.Call(ctx, p.job.Link, *before) // the next pass tries again
	return now
}

// serveProbes makes a worker answer a prober. The connection ends with the link.
func serveProbes(l *remote.Link) {
	var db atomic.Pointer[contract.Database]
	orderLogin.Handle(l, func(ctx context.Context, target stored.Member) (unreached []string, _ error) {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		e := &end{Member: target}
		if err := e.connect(ctx); err != nil {
			unreached = append(unreached, config.NewRedactor(target.Config).Text(err.Error()))
		} else if e.DB != nil && e.DB.SQL != nil {
			db.Store(e.DB)
		}
		l.Cleanup(e.Close)
		return unreached, nil
	})
	orderScreen.Handle(l, func(ctx context.Context, before []*probe) ([]*probe, error) {
		if db.Load() == nil {
			return nil, errNoLogin
		}
		return screenCopies(ctx, db.Load(), before)
	})
	orderProbe.Handle(l, func(ctx context.Context, before probe) (*probe, error) {
		if db.Load() == nil {
			return nil, errNoLogin
		}
		return probeCopy(ctx, db.Load(), before.Schema, before.Table), nil
	})
}
