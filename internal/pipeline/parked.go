package pipeline

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/function/parked"
)

// aliasDelivery stands for the step of a row that the target itself rejects.
const aliasDelivery = "delivery"

// stepLabel names a step for users. alias is that of a transform inside the member, or empty for a
// member that is a step.
func (p *Pipeline) stepLabel(m Member, alias string) string {
	if m.Role == api.RoleStep {
		alias = m.stepAlias()
	}
	label := cmp.Or(strings.Replace(alias, "step", "step ", 1), "a step")
	if slices.ContainsFunc(p.With(api.RoleTarget), func(t Member) bool { return t.Part == m.Part }) {
		return label + " of " + m.Part
	}
	return label
}

// eachParked calls visit with each queue of each member.
func (s *Service) eachParked(ctx context.Context, p *Pipeline, visit func(Member, *parked.Queue)) error {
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
			return fault.New(fault.Unavailable, "Cannot read the parked rows of %s: %v", m.Part, err)
		}
		for _, q := range queues {
			visit(m, q)
		}
	}
	return nil
}

// queuesOfSink returns the held tables and parked keys of a member that is a sink. Their changes stay
// in its input, so its status and its notes tell of them.
func (s *Service) queuesOfSink(ctx context.Context, m Member) (queues []*parked.Queue, _ error) {
	problems := s.cluster.Report(m.Name).Problems
	if m.Role != api.RoleTarget || len(problems) == 0 && m.Config[config.ParkRows] == "" {
		return nil, nil
	}
	notes, err := s.cluster.SinkNotes(ctx, m.Name)
	if err != nil {
		return nil, err
	}
	if m.takesTransactions() && len(problems) > 0 {
		return parked.TransactionsOfSink(notes), nil
	}
	topics := m.inputs()
	for _, p := range problems {
		if p.Table == "" || !contracts.WaitsForStep(p.Code) && p.Code != connectors.CodeRowRejected {
			continue
		}
		q := &parked.Queue{QueueID: parked.QueueID{Table: p.Table}, Cause: p.Message, Code: p.Code}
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

// Parked lists the rows on which steps or targets of events have failed, and the queues of slow steps.
func (s *Service) Parked(ctx context.Context, name string) (*api.ParkedRows, error) {
	p, err := s.Get(name)
	if err != nil {
		return nil, err
	}
	out := &api.ParkedRows{Rows: []api.ParkedRow{}}
	return out, s.eachParked(ctx, p, func(m Member, q *parked.Queue) {
		row := api.ParkedRow{
			Step: p.stepLabel(m, q.Step), Table: q.Table, Key: q.Row, WholeTable: q.Key == "", Waiting: q.Waiting,
			SinceUnixMS: q.SinceMS, Cause: cmp.Or(q.Cause, "the changes wait for their next attempt"),
			Target: p.targetOf(m),
		}
		if q.Slow && q.Cause == "" {
			f, _ := p.hostedBy(m)
			row.Step, row.Key, row.Slow = f.label, "", true
			row.Cause = "nothing has failed: the step is slow, and works through these changes"
		}
		out.Rows = append(out.Rows, row)
	})
}

// RetryParked asks the tasks to run waiting changes through their steps again. It does not wait for
// the result. The action that it returns has the table's full name.
func (s *Service) RetryParked(ctx context.Context, name string, in api.ParkedAction) (*api.ParkedAction, error) {
	if err := checkChoice("action", cmp.Or(in.Action, "none"), "retry", actionSkip); err != nil {
		return nil, fault.New(fault.Invalid, "%v", err)
	}
	p, err := s.Get(name)
	if err != nil {
		return nil, err
	}
	var all parkedGroups
	if err := s.eachParked(ctx, p, all.add); err != nil {
		return nil, err
	}
	if in.Table != "" && len(all) > 0 {
		var tables []string
		for _, g := range all {
			tables = append(tables, g.table)
		}
		table, err := resolveTable(in.Table, tables)
		if err == nil {
			in.Table = table
		} else if fault.KindOf(err) != fault.NotFound { // the table may exist without a parked row
			return nil, err
		}
	}
	chosen, err := p.chooseParked(all, in)
	if err != nil {
		return nil, err
	}
	if in.Action == actionSkip {
		if err := s.announceSkip(ctx, p, chosen); err != nil {
			return nil, err
		}
	}
	for _, g := range chosen {
		data, _ := json.Marshal(api.ParkedAction{Action: in.Action, Table: g.table, Key: in.Key}) // it has only text
		if err := s.cluster.Signal(ctx, g.holder.Name, api.Signal{Type: parked.RetrySignal, Data: data}); err != nil {
			return nil, err
		}
		if in.Action == actionSkip {
			s.boardOf(name).changeHistory(func(h *history) { h.addSkip(p, g, time.Now()) })
		}
	}
	return &in, nil
}
