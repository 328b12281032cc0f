package live

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// aliasDelivery stands for the step of a row that the target itself rejects.
const aliasDelivery = "delivery"

// EachParked calls visit with each queue of each member.
func (s *Pipelines) EachParked(
	ctx context.Context, p *stored.Pipeline, visit func(stored.Member, *parked.Queue),
) error {
	for _, m := range p.Members {
		if secret := m.Config[config.ParkSecret]; secret != "" {
			log := parked.NewLog(m.Topic(), secret)
			if err := s.cluster.LoadParked(ctx, log); err != nil {
				return fault.New(fault.Unavailable, "Cannot read topic %s: %v", log.Topic, err)
			}
			for _, q := range log.Queues() {
				visit(m, q)
			}
		}
		queues, err := s.queuesOfSink(ctx, m)
		if err != nil {
			return fault.New(fault.Unavailable, "Cannot read the suspended rows of %s: %v", m.Part, err)
		}
		for _, q := range queues {
			visit(m, q)
		}
	}
	return nil
}

// queuesOfSink returns the held tables and parked keys of a member that is a sink. Their changes stay
// in its input, so its status and its notes tell of them.
func (s *Pipelines) queuesOfSink(ctx context.Context, m stored.Member) (queues []*parked.Queue, _ error) {
	problems := s.cluster.Report(m.Name).Problems
	if m.Role != api.RoleTarget || len(problems) == 0 && m.Config[config.ParkRows] == "" {
		return nil, nil
	}
	notes, err := s.cluster.SinkNotes(ctx, m.Name)
	if err != nil {
		return nil, err
	}
	if m.TakesTransactions() && len(problems) > 0 {
		return parked.TransactionsOfSink(notes), nil
	}
	topics := m.Inputs()
	for _, p := range problems {
		if p.Table == "" || !contracts.WaitsForStep(p.Code) && p.Code != connectors.CodeRowRejected {
			continue
		}
		q := &parked.Queue{Table: p.Table, Cause: p.Message, Code: p.Code}
		q.Row, q.SinceMS = parked.HeldRow(notes, topics, p.Table)
		if p.Code == connectors.CodeRowRejected {
			q.Step = aliasDelivery
		}
		queues = append(queues, q)
	}
	for _, q := range parked.QueuesOfSink(notes, topics) {
		q.Step = aliasDelivery
		queues = append(queues, q)
	}
	return queues, nil
}
