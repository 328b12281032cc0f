package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/incidents"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Parked lists the rows on which steps or targets of events have failed, and the queues of slow steps.
func (s *Operator) Parked(ctx context.Context, name string) (*api.ParkedRows, error) {
	p, err := s.live.Get(name)
	if err != nil {
		return nil, err
	}
	out := &api.ParkedRows{Rows: []api.ParkedRow{}}
	return out, s.live.EachParked(ctx, p, func(m stored.Member, q *parked.Queue) {
		row := api.ParkedRow{
			Step: p.StepLabel(m, q.Step), Table: q.Table, Key: q.Row, WholeTable: q.Key == "", Waiting: q.Waiting,
			SinceUnixMS: q.SinceMS, Cause: cmp.Or(q.Cause, "the changes wait for their next attempt"),
			Target: p.TargetOf(m),
		}
		if q.Slow && q.Cause == "" {
			f, _ := status.HostedBy(p, m)
			row.Step, row.Key, row.Slow = f.Label, "", true
			row.Cause = "nothing has failed: the step is slow, and works through these changes"
		}
		out.Rows = append(out.Rows, row)
	})
}

// RetryParked asks the tasks to run waiting changes through their steps again. It does not wait for
// the result. The action that it returns has the table's full name.
func (s *Operator) RetryParked(ctx context.Context, name string, in api.ParkedAction) (*api.ParkedAction, error) {
	action := cmp.Or(in.Action, "none")
	if err := definition.CheckChoice("action", action, parked.ActionRetry, parked.ActionSkip); err != nil {
		return nil, fault.New(fault.Invalid, "%v", err)
	}
	p, err := s.live.Get(name)
	if err != nil {
		return nil, err
	}
	var all incidents.ParkedGroups
	if err := s.live.EachParked(ctx, p, all.Add); err != nil {
		return nil, err
	}
	if in.Table != "" && len(all) > 0 {
		var tables []string
		for _, g := range all {
			tables = append(tables, g.Table)
		}
		table, err := resolveTable(in.Table, tables)
		if err == nil {
			in.Table = table
		} else if fault.KindOf(err) != fault.NotFound { // the table may exist without a parked row
			return nil, err
		}
	}
	chosen, err := incidents.ChooseParked(p, all, in)
	if err != nil {
		return nil, s.explainCopy(p, in, err)
	}
	if in.Action == parked.ActionSkip {
		if err := s.announceSkip(ctx, p, chosen); err != nil {
			return nil, err
		}
	}
	for _, g := range chosen {
		data, _ := json.Marshal(api.ParkedAction{Action: in.Action, Table: g.Table, Key: in.Key}) // it has only text
		if err := s.cluster.Signal(ctx, g.Holder.Name, api.Signal{Type: parked.RetrySignal, Data: data}); err != nil {
			return nil, err
		}
		if in.Action == parked.ActionSkip {
			s.live.BoardOf(name).ChangeHistory(func(h *incidents.History) { h.AddSkip(p, g, time.Now()) })
		}
	}
	return &in, nil
}
