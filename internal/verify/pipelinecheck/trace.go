package pipelinecheck

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify/pairing"
	"github.com/millrace/millrace/internal/verify/remote"
	"github.com/millrace/millrace/internal/verify/rowtrace"
)

const orderTrace = remote.Method[rowtrace.Order, rowtrace.Result]("trace")

const traceTime = time.Minute

// Trace has a worker follow a row to all targets. It writes nothing.
func (s *Service) Trace(ctx context.Context, in rowtrace.Request, leader rowtrace.Leader) (*api.RowTrace, error) {
	ctx, cancel := context.WithTimeout(ctx, traceTime)
	defer cancel()
	p, order, err := rowtrace.NewOrder(ctx, in, leader)
	if err != nil {
		return nil, err
	}
	request := s.request(p, openRequest{IsPreview: true})
	request.Key, request.Patience = "trace of "+request.Key, previewPatience
	var result rowtrace.Result
	job, err := s.cluster.Workers.Open(ctx, request)
	if err == nil {
		defer job.Close()
		result, err = orderTrace.Call(ctx, job.Link, order)
	}
	switch {
	case ctx.Err() != nil:
		return nil, fault.New(fault.Unavailable, "The trace has not ended within %v: name the source and schema", traceTime)
	case errors.Is(err, remote.ErrNoWorker):
		return nil, err
	case err != nil:
		return nil, fault.New(fault.Unavailable, "Cannot trace the row: %v", err)
	}
	return result.Trace, result.Err()
}

func (x *executor) trace(ctx context.Context, order rowtrace.Order) (rowtrace.Result, error) {
	s, cluster := x.session, &x.service.cluster
	defer s.closeSteps()
	s.engine.Preview = false // only deterministic functions may run
	w := rowtrace.Worker{
		Pipeline: s.pipeline, Kafka: cluster.Kafka(), OffsetsTopic: cluster.OffsetsTopic, Steps: &s.engine,
		Explain: s.explain,
		Survey: func(ctx context.Context, connector string) (*pairing.End, []connectors.SurveyedTable, error) {
			tables, err := s.ends[connector].survey(ctx)
			return s.ends[connector].End, tables, err
		},
	}
	return w.Run(kafka.WithHome(ctx, w.Kafka), order)
}
