package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/verify/derive"
	"github.com/millrace/millrace/worker"
	"github.com/millrace/millrace/worker/pipe"
)

const (
	// stepCallTime bounds a request to a worker, which may have to fetch and start the function.
	stepCallTime = 5 * time.Minute
	// stepCallBytes bounds the rows of a request, because a large response delays the worker's
	// heartbeats.
	stepCallBytes = 512 << 10
	// workersTried is the number of workers that may fail to start a function.
	workersTried = 3
)

// stepRuntime implements derive.Runtime. Mappings run on the leader, and functions on a worker.
type stepRuntime struct {
	node *node
	// undeclared has, by function, the digest of the last version that was not deterministic. Such a
	// version starts only once.
	undeclared sync.Map
}

// Open implements derive.Runtime.
func (r *stepRuntime) Open(ctx context.Context, keys map[string]string, onlyDeterministic bool,
) (derive.Function, error) {
	if keys[transform.Mapping] != "" {
		f, err := worker.OpenMapping(ctx, &api.NodeRun{Name: "mapping", Config: keys})
		return localMapping{f}, err
	}
	run, workers, err := r.node.herder.StepRun(keys)
	if err != nil {
		return nil, err
	}
	name := keys[transform.Name]
	if digest, known := r.undeclared.Load(name); known && onlyDeterministic && digest == run.Function.Digest {
		return nil, derive.ErrNotDeterministic
	}
	f := &remoteFunction{
		node: r.node, request: worker.StepRequest{Instance: rand.Text(), Run: *run, OnlyDeterministic: onlyDeterministic},
	}
	f.stop = func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		defer cancel()
		_, _ = f.ask(ctx, worker.StepRequest{Instance: f.request.Instance, Close: true}) // else it ends when it is idle
	}
	for _, f.worker = range workers[:min(len(workers), workersTried)] {
		if f.traits, err = f.ask(ctx, f.request); err == nil {
			break
		}
	}
	if err != nil || f.traits.Deterministic || !onlyDeterministic {
		return f, err
	}
	if run.Function != nil {
		r.undeclared.Store(name, run.Function.Digest)
	}
	return nil, derive.ErrNotDeterministic
}

func (n *node) takesTransactions(ctx context.Context, keys map[string]string) (bool, error) {
	got, err := n.describeFunction(ctx, keys)
	return got.Transactions, err
}

func (n *node) isDeterministic(ctx context.Context, keys map[string]string) (bool, error) {
	got, err := n.describeFunction(ctx, keys)
	return got.Deterministic, err
}

// describeFunction asks a worker for a function's declarations. The function's init does not run.
func (n *node) describeFunction(ctx context.Context, keys map[string]string) (worker.StepResponse, error) {
	run, workers, err := n.herder.StepRun(keys)
	if err != nil {
		return worker.StepResponse{}, err
	}
	// An earlier release knows only OnlyDeterministic.
	request := worker.StepRequest{Instance: rand.Text(), Run: *run, OnlyDescribe: true, OnlyDeterministic: true}
	for _, id := range workers[:min(len(workers), workersTried)] {
		if got, err := (&remoteFunction{node: n, worker: id}).ask(ctx, request); err == nil && got.Described {
			return got, nil
		}
	}
	return worker.StepResponse{}, errors.New("no worker has described the function")
}

// localMapping implements derive.Function.
type localMapping struct{ function pipe.Function }

func (m localMapping) Apply(ctx context.Context, in []api.NodeMessage) ([]api.NodeOutcome, error) {
	return worker.ApplyStep(ctx, m.function, in)
}

func (localMapping) GetsDeletes() bool { return false }

func (localMapping) IsCurrent() bool { return true }

func (m localMapping) Close() { _ = m.function.Close() } // it holds nothing

// remoteFunction implements derive.Function.
type remoteFunction struct {
	node    *node
	worker  string
	request worker.StepRequest
	traits  worker.StepResponse
	stop    func()
}

func (f *remoteFunction) ask(ctx context.Context, in worker.StepRequest) (out worker.StepResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepCallTime)
	defer cancel()
	request, err := worker.EncodeStep(&in)
	if err != nil {
		return out, err
	}
	ask := f.node.coord.AskWorker
	if in.OnlyDeterministic { // other functions can have side effects
		ask = f.node.coord.AskWorkerIdempotent
	}
	response, err := ask(ctx, f.worker, worker.StepSignal, request)
	if err != nil {
		return out, fmt.Errorf("worker %s: %w", f.worker, err)
	}
	purpose := api.PurposePreviews
	if in.OnlyDeterministic {
		purpose = api.PurposeComparisons
	}
	out, err = worker.DecodeStep[worker.StepResponse](response)
	if !in.OnlyDescribe {
		f.node.herder.OutsideUsage.Add(&in.Run, purpose, out.Usage)
	}
	return out, err
}

func (f *remoteFunction) Apply(ctx context.Context, in []api.NodeMessage) (out []api.NodeOutcome, err error) {
	for len(in) > 0 {
		n := 0
		for size := 0; n < len(in) && size < stepCallBytes; n++ {
			size += len(in[n].Key) + len(in[n].Value)
		}
		request := f.request
		request.Messages, in = in[:n], in[n:]
		response, err := f.ask(ctx, request)
		if err != nil {
			return nil, err
		}
		out = append(out, response.Outcomes...)
	}
	return out, nil
}

func (f *remoteFunction) GetsDeletes() bool { return f.traits.Deletes }

func (f *remoteFunction) IsCurrent() bool {
	run := f.request.Run
	if run.Function == nil {
		return true
	}
	now, err := f.node.herder.Function(run.Config[transform.Name])
	if err != nil || now.Canary != nil || now.Current != run.Function.Version {
		return false
	}
	for _, t := range now.Tasks {
		if t.Version != "" && t.Version != now.Current {
			return false
		}
	}
	return true
}

func (f *remoteFunction) Close() { f.stop() }
