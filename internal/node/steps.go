package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/verify/derive"
	"github.com/millrace/millrace/internal/verify/remote"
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

// A job's calls for the functions of its steps.
const (
	callStepRun   = remote.Method[map[string]string, stepRun]("step-run")
	callStepRelay = remote.Method[relayedStep, string]("step-relay")
	callStepUsage = remote.Method[stepUsage, remote.None]("step-usage")
	callFunction  = remote.Method[string, *api.Function]("function")
)

// stepRun has the results of TrialRunner.StepRun.
type stepRun struct {
	Run     *api.NodeRun
	Workers []string
}

// relayedStep is an encoded request to another worker than that of the job.
type relayedStep struct {
	Worker, Request string
	// IsDeterministic allows a repetition. Other functions can have side effects.
	IsDeterministic bool
}

type stepUsage struct {
	Run     api.NodeRun
	Purpose string
	Used    api.FunctionUsage
}

// serveSteps answers a stepRuntime on the leader.
func (n *node) serveSteps(l *remote.Link) {
	callFunction.Answer(l, n.herder.FunctionManager.Function)
	callStepRelay.Handle(l, n.relayStep)
	callStepRun.Answer(l, func(keys map[string]string) (stepRun, error) {
		run, workers, err := n.herder.TrialRunner.StepRun(keys)
		return stepRun{run, workers}, err
	})
	callStepUsage.Answer(l, func(u stepUsage) (remote.None, error) {
		n.herder.OutsideUsage.Add(&u.Run, u.Purpose, u.Used)
		return remote.None{}, nil
	})
}

func (n *node) relayStep(ctx context.Context, r relayedStep) (string, error) {
	if r.IsDeterministic {
		return n.coord.AskWorkerIdempotent(ctx, r.Worker, worker.StepSignal, r.Request)
	}
	return n.coord.AskWorker(ctx, r.Worker, worker.StepSignal, r.Request)
}

// stepRuntime implements derive.Runtime for one job. Steps run on the job's node. If a function
// cannot start there, the leader relays its calls to another worker.
type stepRuntime struct {
	node   *node
	leader *remote.Link
}

// send delivers a request to this or another worker.
func (r *stepRuntime) send(ctx context.Context, step relayedStep) (string, error) {
	own := r.node.steps.Load()
	if own == nil || step.Worker != r.node.id {
		return callStepRelay.Call(ctx, r.leader, step)
	}
	// The instance ends with its context, so only a cancellation during the request may reach that.
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, cancel)()
	return own.Answer(lasting, step.Request)
}

// Open implements derive.Runtime.
func (r *stepRuntime) Open(ctx context.Context, keys map[string]string, onlyDeterministic bool,
) (derive.Function, error) {
	if keys[transform.Mapping] != "" || keys[transform.SelectOrigins] != "" {
		f, err := worker.OpenMapping(ctx, &api.NodeRun{Name: "mapping", Config: keys})
		return localMapping{f}, err
	}
	found, err := callStepRun.Ask(r.leader, keys)
	if err != nil {
		return nil, err
	}
	name, run, workers := keys[transform.Name], found.Run, found.Workers
	if at := slices.Index(workers, r.node.id); at > 0 {
		workers = slices.Insert(slices.Delete(workers, at, at+1), 0, r.node.id)
	}
	if digest, known := r.node.undeclared.Load(name); known && onlyDeterministic && digest == run.Function.Digest {
		return nil, derive.ErrNotDeterministic
	}
	f := &remoteFunction{
		runtime: r, request: worker.StepRequest{Instance: rand.Text(), Run: *run, OnlyDeterministic: onlyDeterministic},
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
		r.node.undeclared.Store(name, run.Function.Digest)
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
	run, workers, err := n.herder.TrialRunner.StepRun(keys)
	if err != nil {
		return worker.StepResponse{}, err
	}
	request := worker.StepRequest{Instance: rand.Text(), Run: *run, OnlyDescribe: true}
	for _, id := range workers[:min(len(workers), workersTried)] {
		if got, err := askStep(ctx, n.relayStep, id, request); err == nil && got.Described {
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
	runtime *stepRuntime
	worker  string
	request worker.StepRequest
	traits  worker.StepResponse
	stop    func()
}

func askStep(ctx context.Context, send func(context.Context, relayedStep) (string, error), id string,
	in worker.StepRequest,
) (out worker.StepResponse, err error) {
	if err := ctx.Err(); err != nil { // the worker would begin the call, and then end the function
		return out, err
	}
	ctx, cancel := context.WithTimeout(ctx, stepCallTime)
	defer cancel()
	request, err := worker.EncodeStep(&in)
	if err != nil {
		return out, err
	}
	response, err := send(ctx, relayedStep{Worker: id, Request: request, IsDeterministic: in.OnlyDeterministic})
	if err != nil {
		return out, fmt.Errorf("worker %s: %w", id, err)
	}
	return worker.DecodeStep[worker.StepResponse](response)
}

func (f *remoteFunction) ask(ctx context.Context, in worker.StepRequest) (worker.StepResponse, error) {
	out, err := askStep(ctx, f.runtime.send, f.worker, in)
	usage := stepUsage{Run: in.Run, Purpose: api.PurposePreviews, Used: out.Usage}
	if in.OnlyDeterministic {
		usage.Purpose = api.PurposeComparisons
	}
	if usage.Used.Invocations > 0 {
		callStepUsage.AskOrClose(f.runtime.leader, usage)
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
	now, err := callFunction.Ask(f.runtime.leader, run.Config[transform.Name])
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
