package worker

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/gob"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/workload"
	"github.com/millrace/millrace/internal/kafka"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
	"github.com/millrace/millrace/worker/transform"
)

// StepSignal is the type of the leader's signal whose data is a StepRequest.
const StepSignal = "run-step"

// stepIdleTime ends the function of a leader that has not closed it.
const stepIdleTime = time.Minute

// StepRequest asks a worker to run messages through a pipeline's function, for a comparison or a
// preview. Nodes of other versions read it, so only add fields.
type StepRequest struct {
	// Instance names a process of the function. The worker starts it if it does not run.
	Instance string
	Run      api.NodeRun
	// OnlyDeterministic is as in transform.Traits. Any other function gets no messages.
	OnlyDeterministic bool
	Messages          []api.NodeMessage
	// OnlyDescribe ends the function before it gets its config.
	OnlyDescribe bool
	// Close ends the instance.
	Close bool
}

// StepResponse answers a StepRequest.
type StepResponse struct {
	Deterministic, Deletes bool
	Outcomes               []api.NodeOutcome
	// Described and Transactions answer OnlyDescribe.
	Described, Transactions bool
	// Usage is that of this request.
	Usage api.FunctionUsage
}

// EncodeStep returns a request or response as the text of a signal. With JSON, the rows took almost
// half of a comparison's processor time. Empty bytes become nil.
func EncodeStep[T StepRequest | StepResponse](message *T) (string, error) {
	var text strings.Builder
	w := base64.NewEncoder(base64.StdEncoding, &text)
	err := cmp.Or(gob.NewEncoder(w).Encode(message), w.Close())
	return text.String(), err
}

// DecodeStep reverses EncodeStep.
func DecodeStep[T StepRequest | StepResponse](text string) (message T, err error) {
	data, err := base64.StdEncoding.DecodeString(text)
	if err == nil {
		err = gob.NewDecoder(bytes.NewReader(data)).Decode(&message)
	}
	return message, err
}

// Steps answers StepRequests. It is safe for concurrent use.
type Steps struct {
	worker *Worker

	mu sync.Mutex // guards idle
	// idle has the instances between two requests. A request takes its instance out.
	idle map[string]*stepInstance
}

type stepInstance struct {
	function pipe.Function
	traits   transform.Traits
	meter    *runMeter
	// keep stops the timer that ends an idle instance.
	keep func()
}

// runMeter measures a function that runs outside of a task. The leader adds up the results.
type runMeter struct {
	progress *runner.Progress
	taken    *clusterv1.FunctionUsage
}

func newRunMeter() *runMeter { return &runMeter{progress: runner.NewProgress()} }

// take returns the usage since the previous call.
func (m *runMeter) take() api.FunctionUsage {
	m.progress.Usage.Is("run", "") // a usage without a name has no message
	before := m.taken
	m.taken = m.progress.Usage.Message()
	return *workload.UsageOf(runner.Since(m.taken, before))
}

// NewSteps returns the Steps of a worker.
func NewSteps(w *Worker) *Steps { return &Steps{worker: w, idle: map[string]*stepInstance{}} }

// Answer takes and returns texts of EncodeStep. The instance ends with ctx at the latest.
func (s *Steps) Answer(ctx context.Context, request string) (string, error) {
	in, err := DecodeStep[StepRequest](request)
	if err != nil {
		return "", err
	}
	var out StepResponse
	if in.Close {
		s.end(in.Instance)
		return EncodeStep(&out)
	}
	if err := runner.Guard(s.worker.opts.Logger, func() (err error) {
		out, err = s.run(ctx, &in)
		return err
	})(); err != nil {
		return "", config.NewRedactor(in.Run.Config).Error(err)
	}
	return EncodeStep(&out)
}

func (s *Steps) run(ctx context.Context, in *StepRequest) (out StepResponse, err error) {
	x := s.take(in.Instance)
	if x == nil {
		x = &stepInstance{traits: transform.Traits{OnlyDeterministic: in.OnlyDeterministic}, meter: newRunMeter()}
		x.traits.OnlyDescribe = in.OnlyDescribe
		x.function, err = s.worker.open(transform.WithTraits(ctx, &x.traits), &in.Run, x.meter)
		if in.OnlyDescribe && x.traits.Described {
			t := x.traits
			return StepResponse{Described: true, Transactions: t.Transactions, Deterministic: t.Deterministic}, nil
		}
		if t := x.traits; t.OnlyDeterministic && t.Described && !t.Deterministic {
			return out, nil
		} else if err != nil {
			return out, err
		}
	}
	out.Deterministic, out.Deletes = x.traits.Deterministic, x.traits.Deletes
	// The function may restart, and a program at an address may have changed by then.
	if out.Outcomes, err = ApplyStep(transform.WithTraits(ctx, &x.traits), x.function, in.Messages); err != nil {
		_ = x.function.Close() // err says more
		if hasProtectedRows(&in.Run) {
			err = errors.New("the function has crashed or hung; its output is left out, because of protect")
		}
		return out, err
	}
	out.Usage = x.meter.take()
	if !s.putBack(ctx, in.Instance, x) {
		_ = x.function.Close() // it has written nothing
	}
	return out, nil
}

// putBack makes an instance idle. It reports false if a repeated request has started another one.
func (s *Steps) putBack(ctx context.Context, name string, x *stepInstance) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle[name] != nil {
		return false
	}
	idle, cancel := context.WithTimeout(ctx, stepIdleTime)
	stop := context.AfterFunc(idle, func() { s.end(name) })
	x.keep, s.idle[name] = func() { stop(); cancel() }, x
	return true
}

// take returns an idle instance, or nil.
func (s *Steps) take(name string) *stepInstance {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.idle[name]
	if delete(s.idle, name); x != nil {
		x.keep()
	}
	return x
}

func (s *Steps) end(name string) {
	if x := s.take(name); x != nil {
		_ = x.function.Close() // it has written nothing
	}
}

// OpenMapping starts a step that is a mapping. It needs no worker.
func OpenMapping(ctx context.Context, run *api.NodeRun) (pipe.Function, error) {
	d := runner.Deps{
		Connector: run.Name, Logger: slog.New(slog.DiscardHandler), Progress: runner.NewProgress(),
		Secrets: &config.Secrets{}, Pipeline: run.Name,
	}
	return transform.OpenTrial(ctx, run.Name, nil, run.Config, d, nil)
}

// ApplyStep returns an outcome for each message. Only the action change has messages.
func ApplyStep(ctx context.Context, f pipe.Function, messages []api.NodeMessage) ([]api.NodeOutcome, error) {
	if len(messages) == 0 {
		return nil, nil
	}
	in := make([]kafka.Fetched, len(messages))
	for i := range messages {
		in[i] = fetched(&messages[i])
		in[i].Unwrapped = tableevent.Has(in[i].Headers, tableevent.StreamHeader) // a group of rows stays one
	}
	results, err := f.Apply(ctx, in)
	if err != nil {
		return nil, err
	}
	if len(results) != len(in) {
		return nil, fmt.Errorf("the step returned %d results for %d rows", len(results), len(in))
	}
	out := make([]api.NodeOutcome, len(in))
	for i := range results {
		switch o := &results[i]; o.Action {
		case pipe.Keep:
			out[i].Action = "keep"
		case pipe.Drop:
			out[i].Action = "drop"
		case pipe.Fail:
			out[i] = outcome(&in[i], o, "fail")
		case pipe.Replace:
			out[i] = outcome(&in[i], o, "change")
		}
	}
	return out, nil
}
