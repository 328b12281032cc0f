package node

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/coordinator/herder"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/connectorcheck"
)

// leaderPipelines answers a comparison on the node that leads.
type leaderPipelines struct{ h *herder.Herder }

func (l leaderPipelines) Get(_ context.Context, name string) (*api.ConnectorInfo, error) {
	return l.h.Get(name)
}

func (l leaderPipelines) Progress(_ context.Context, name string) (*api.Progress, error) {
	return l.h.Progress(name)
}

func (l leaderPipelines) Offsets(ctx context.Context, name string) (*api.Offsets, error) {
	return l.h.Offsets(ctx, name)
}

func (l leaderPipelines) Signal(ctx context.Context, name string, s api.Signal) error {
	return l.h.Signal(ctx, name, s)
}

func (l leaderPipelines) List(context.Context) (list []connectorcheck.Connector, _ error) {
	for _, name := range l.h.Names() {
		if info, err := l.h.Get(name); err == nil { // else deleted meanwhile
			topics := l.h.Topics(name)[name].Topics
			list = append(list, connectorcheck.Connector{Name: name, Config: info.Config, Topics: topics})
		}
	}
	return list, nil
}

// compare is millrace verify table on the leader, for REST and the console.
func (n *node) compare(ctx context.Context, in api.CompareTables, tell herder.ComparisonEvents) error {
	cluster := connectorcheck.Cluster{
		API: leaderPipelines{n.herder},
		Admin: func(ctx context.Context) (*kafka.Admin, error) {
			k := n.clients()
			if len(k.Brokers) == 0 {
				k.Brokers = n.coord.Info().GetBrokers()
			}
			return kafka.NewAdmin(ctx, k)
		},
		Remark: tell.Remark,
	}
	work, err := cluster.Open(ctx, connectorcheck.Request{
		Source: in.Source, Sink: in.Sink, Tables: in.Tables, SinkTable: in.SinkTable, Except: in.Except,
		Repair: in.Repair, Options: verify.Options{RowsPerSecond: in.RowsPerSecond, Settle: 30 * time.Second},
	})
	if err != nil {
		return err
	}
	defer work.Close()
	return errors.Join(work.Run(ctx, connectorcheck.Events{
		At: tell.At, Report: func(r *verify.Report) { tell.Report(reportOf(r)) },
	}))
}

// reportOf is a report as REST has it.
func reportOf(r *verify.Report) api.TableReport {
	out := api.TableReport{
		Source: r.Source, Copy: r.Copy, Summary: r.Summary, Rows: r.Rows, Missing: r.Missing, Extra: r.Extra,
		Changed: r.Changed,
		Moving:  r.Moving, Pending: r.Pending, Complete: r.Complete, NotCompared: r.NotCompared, Seconds: r.Seconds,
		Differences: make([]api.RowDifference, len(r.Differences)),
	}
	if out.NotCompared == nil {
		out.NotCompared = []string{}
	}
	for i, d := range r.Differences {
		x := api.RowDifference{Kind: d.Kind, Repaired: d.Repaired, Key: []api.ColumnText{}, Columns: []api.ColumnPair{}}
		for _, c := range d.Key {
			x.Key = append(x.Key, api.ColumnText(c))
		}
		for _, c := range d.Columns {
			x.Columns = append(x.Columns, api.ColumnPair(c))
		}
		out.Differences[i] = x
	}
	return out
}
