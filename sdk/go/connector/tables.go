package connector

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/proto/connector/codec"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

func (t *sinkRun) follow(ctx context.Context, m *connectorv1.FollowTable) *connectorv1.SinkResponse {
	out := &connectorv1.Followed{}
	if err := t.call(func() error {
		task, ok := t.task.(connectors.TableFollower)
		if !ok {
			return errors.New("the sink does not apply table events")
		}
		e, sample, err := codec.FollowOf(m)
		if err != nil {
			return err
		}
		found, err := task.FollowTable(ctx, e, sample)
		if found != nil {
			out.Finding = codec.FindingMessage(*found)
		}
		return err
	}); err != nil {
		out.Failure = failure(err)
	}
	return &connectorv1.SinkResponse{Kind: &connectorv1.SinkResponse_Followed{Followed: out}}
}

// targets serves the calls on sink tasks that are never opened.
type targets struct {
	connectorv1.UnimplementedTargetsServer
}

// withSink calls f with a new task of the config's class.
func withSink[T any](config map[string]string, f func(T) error) error {
	p, err := pluginOf(config)
	if err != nil {
		return err
	}
	if err := guard(func() error {
		task, ok := p.NewSink().(T)
		if !ok {
			return errors.ErrUnsupported
		}
		return f(task)
	}); err != nil {
		return statusOf(err)
	}
	return nil
}

// PlanTargets implements the contract.
func (targets) PlanTargets(
	ctx context.Context, q *connectorv1.PlanTargetsRequest,
) (*connectorv1.PlanTargetsResponse, error) {
	out := &connectorv1.PlanTargetsResponse{}
	return out, withSink(q.Config, func(task connectors.TargetPlanner) (err error) {
		tables := make([]connectors.SurveyedTable, len(q.Tables))
		for i, m := range q.Tables {
			if tables[i], err = codec.SurveyedOf(m); err != nil {
				return err
			}
		}
		plans, err := task.PlanTargets(ctx, q.Config, tables)
		for _, p := range plans {
			out.Plans = append(out.Plans, codec.PlanMessage(p))
		}
		return err
	})
}

// ScanTable implements the contract.
func (targets) ScanTable(
	q *connectorv1.ScanTableRequest, stream grpc.ServerStreamingServer[connectorv1.ScanTableResponse],
) error {
	m := &connectorv1.ScanTableResponse{}
	columns := func(list []connectors.ScannedColumn) error {
		for _, c := range list {
			m.Columns = append(m.Columns, &connectorv1.ScannedColumn{Name: plain(c.Name), Type: plain(c.Type)})
		}
		return nil
	}
	row := func(values [][]byte) (err error) {
		for _, v := range values {
			length := int32(len(v))
			if v == nil {
				length = -1
			}
			m.Values, m.Lengths = append(m.Values, v...), append(m.Lengths, length)
		}
		if len(m.Values)+len(m.Lengths) >= buffer {
			err, m = stream.Send(m), &connectorv1.ScanTableResponse{}
		}
		return err
	}
	return withSink(q.Config, func(task connectors.TableScanner) error {
		if err := task.ScanTable(stream.Context(), q.Config, q.Name, columns, row); err != nil {
			return err
		}
		return stream.Send(m)
	})
}

// statusOf returns an error as a gRPC status, with its mentions as a detail.
func statusOf(err error) error {
	s := status.New(codes.Unknown, plain(err.Error()))
	if m := mentionsOf(err); m != nil {
		if detailed, err := s.WithDetails(m); err == nil {
			return detailed.Err()
		}
	}
	return s.Err()
}
