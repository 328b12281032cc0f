package herder

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/pipeline"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/rowtrace"
)

// DeliveriesSignal asks a worker for the recent deliveries of the connector that its data names.
// Heartbeats do not carry them, so they cost nothing until a user asks.
const DeliveriesSignal = "deliveries"

const deliveriesTime = 5 * time.Second

// Tracer is a Prover that can follow rows.
type Tracer interface {
	Trace(ctx context.Context, in rowtrace.Request, leader rowtrace.Leader) (*api.RowTrace, error)
}

// RowTracer traces the rows and deliveries of pipelines.
type RowTracer struct {
	leader traceLeader
	topics *TopicReader
	// prover returns nil if this node has none.
	prover func() Prover
}

// Trace follows a row to all targets of a pipeline.
func (rt *RowTracer) Trace(ctx context.Context, in rowtrace.Request) (*api.RowTrace, error) {
	tracer, ok := rt.prover().(Tracer)
	if !ok {
		return nil, fault.New(fault.Unavailable, "This node cannot trace rows")
	}
	leave, err := rt.topics.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	return tracer.Trace(ctx, in, rt.leader)
}

// Deliveries lists the recent deliveries of a pipeline's target of events, or of all if target is empty.
func (rt *RowTracer) Deliveries(ctx context.Context, name, target string) (*api.Deliveries, error) {
	return rowtrace.ListDeliveries(ctx, rt.leader, name, target)
}

// traceLeader implements rowtrace.Leader.
type traceLeader struct {
	pipelineCluster
	pipelines *pipeline.Service
}

// Routes implements rowtrace.Leader.
func (l traceLeader) Routes(name string) (*stored.Pipeline, []stored.TargetRoute, error) {
	p, err := l.pipelines.Live.Get(name)
	if err != nil {
		return nil, nil, err
	}
	routes, err := p.TargetRoutes(l.pipelineCluster)
	return p, routes, err
}

// Status implements rowtrace.Leader.
func (l traceLeader) Status(name string) (*api.PipelineStatus, error) {
	return l.pipelines.Monitor.Status(name)
}

// Deliveries implements rowtrace.Leader.
func (l traceLeader) Deliveries(ctx context.Context, connector string) (all []api.Delivery, _ error) {
	ctx, cancel := context.WithTimeout(ctx, deliveriesTime)
	defer cancel()
	cluster, canAsk := l.leader.(pluginCluster)
	var asked []string
	var failure error
	for _, task := range l.Report(connector).Tasks {
		if !canAsk || task.Worker == "" || slices.Contains(asked, task.Worker) {
			continue
		}
		asked = append(asked, task.Worker)
		var list []api.Delivery
		text, err := cluster.AskWorker(ctx, task.Worker, DeliveriesSignal, connector)
		if err == nil {
			err = json.Unmarshal([]byte(text), &list)
		}
		if err != nil {
			failure = fmt.Errorf("worker %s does not answer: %w", task.Worker, err)
		}
		all = append(all, list...)
	}
	return all, failure
}
