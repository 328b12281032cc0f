package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/coordinator/herder"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/connectorcheck"
	"github.com/millrace/millrace/internal/verify/remote"
)

// The leader's orders for millrace verify table, and the worker's calls.
const (
	orderOpenTables    = remote.Method[api.CompareTables, []string]("open-tables")
	orderCompareTables = remote.Method[remote.None, remote.None]("compare-tables")
	orderCountRows     = remote.Method[remote.None, int64]("count-rows")

	callConnector  = remote.Method[string, *api.ConnectorInfo]("connector")
	callConnectors = remote.Method[remote.None, []connectorcheck.Connector]("connectors")
	callProgress   = remote.Method[string, *api.Progress]("connector-progress")
	callOffsets    = remote.Method[string, *api.Offsets]("connector-offsets")
	callSignal     = remote.Method[connectorSignal, remote.None]("connector-signal")
	callPermit     = remote.Method[remote.None, remote.None]("permit-deletes")
	callEvent      = remote.Method[comparisonEvent, remote.None]("comparison-event")
)

// countRowsEvery separates two questions about a worker's progress.
const countRowsEvery = 250 * time.Millisecond

type connectorSignal struct {
	Name   string
	Signal api.Signal
}

// comparisonEvent is one of herder.ComparisonEvents.
type comparisonEvent struct {
	At, Remark string
	Report     *api.TableReport
}

// compare has a worker run millrace verify table, for REST and the console.
func (n *node) compare(ctx context.Context, in api.CompareTables, tell herder.ComparisonEvents) error {
	request := remote.Request{Key: in.Source + " to " + in.Sink, Patience: remote.UserPatience}
	for _, name := range []string{in.Source, in.Sink} {
		info, err := n.herder.ConnectorManager.Get(name)
		if err != nil {
			return err
		}
		c := remote.Connector{Name: name, Config: info.Config, IsSource: name == in.Source}
		request.Connectors = append(request.Connectors, c)
	}
	request.Prepare = func(ctx context.Context, l *remote.Link) ([]string, error) {
		if !n.leads() {
			return nil, errNewLeader
		}
		n.serveConnectors(l)
		return orderOpenTables.Call(ctx, l, in)
	}
	relay := &eventRelay{tell: tell, told: map[string]bool{}}
	return n.jobs.Run(ctx, request, func(job *remote.Job) error {
		callEvent.Answer(job.Link, relay.pass)
		job.Every(countRowsEvery, func() { relay.rows.Store(orderCountRows.AskOrClose(job.Link, remote.None{})) })
		_, err := orderCompareTables.Call(ctx, job.Link, remote.None{})
		return err
	})
}

var errNewLeader = errors.New("the leader has changed; start the comparison again")

// eventRelay passes a worker's events on. It drops the events that a lost worker has already sent.
type eventRelay struct {
	tell herder.ComparisonEvents
	rows atomic.Int64

	mu   sync.Mutex // guards told
	told map[string]bool
}

func (r *eventRelay) pass(e comparisonEvent) (remote.None, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := e.Remark
	if e.Report != nil {
		key = e.Report.Source + " " + e.Report.Copy
	}
	switch {
	case e.At != "":
		r.rows.Store(0)
		r.tell.At(e.At, r.rows.Load)
	case r.told[key]:
	case e.Report != nil:
		r.tell.Report(*e.Report)
	default:
		r.tell.Remark(e.Remark)
	}
	r.told[key] = true
	return remote.None{}, nil
}

// serveConnectors answers leaderConnectors.
func (n *node) serveConnectors(l *remote.Link) {
	h := n.herder
	callConnector.Answer(l, h.ConnectorManager.Get)
	callProgress.Answer(l, h.StatusReader.Progress)
	callOffsets.Handle(l, h.OffsetManager.Offsets)
	callSignal.Handle(l, func(ctx context.Context, s connectorSignal) (remote.None, error) {
		return remote.None{}, h.ConnectorManager.Signal(ctx, s.Name, s.Signal)
	})
	callPermit.Handle(l, func(ctx context.Context, _ remote.None) (remote.None, error) {
		if !n.leads() {
			return remote.None{}, errNewLeader
		}
		return remote.None{}, ctx.Err()
	})
	callConnectors.Answer(l, func(remote.None) (list []connectorcheck.Connector, _ error) {
		for _, name := range h.ConnectorManager.Names() {
			if info, err := h.ConnectorManager.Get(name); err == nil { // else deleted meanwhile
				topics := h.ConnectorManager.Topics(name)[name].Topics
				list = append(list, connectorcheck.Connector{Name: name, Config: info.Config, Topics: topics})
			}
		}
		return list, nil
	})
}

// leaderConnectors implements connectorcheck.Connectors and Lister on a worker.
type leaderConnectors struct{ link *remote.Link }

func (l leaderConnectors) Get(ctx context.Context, name string) (*api.ConnectorInfo, error) {
	return callConnector.Call(ctx, l.link, name)
}

func (l leaderConnectors) Progress(ctx context.Context, name string) (*api.Progress, error) {
	return callProgress.Call(ctx, l.link, name)
}

func (l leaderConnectors) Offsets(ctx context.Context, name string) (*api.Offsets, error) {
	return callOffsets.Call(ctx, l.link, name)
}

func (l leaderConnectors) Signal(ctx context.Context, name string, s api.Signal) error {
	_, err := callSignal.Call(ctx, l.link, connectorSignal{name, s})
	return err
}

func (l leaderConnectors) List(ctx context.Context) ([]connectorcheck.Connector, error) {
	return callConnectors.Call(ctx, l.link, remote.None{})
}

func (l leaderConnectors) permit(ctx context.Context) error {
	_, err := callPermit.Call(ctx, l.link, remote.None{})
	return err
}

// tableComparison is millrace verify table on a worker.
type tableComparison struct {
	link    *remote.Link
	cluster connectorcheck.Cluster
	rows    atomic.Pointer[func() int64]
	// work, failure and remarks are the results of open. They wait until the leader chooses this node.
	work    *connectorcheck.Comparison
	failure error
	remarks []string
}

// serveComparison lets the leader order a tableComparison. ctx ends with the link.
func serveComparison(ctx context.Context, l *remote.Link, brokers func() kafka.Config) {
	c := &tableComparison{link: l}
	c.cluster = connectorcheck.Cluster{
		API:    leaderConnectors{l},
		Admin:  func(ctx context.Context) (*kafka.Admin, error) { return kafka.NewAdmin(ctx, brokers()) },
		Remark: func(text string) { c.remarks = append(c.remarks, text) },
	}
	c.rows.Store(new(func() int64 { return 0 }))
	orderCountRows.Answer(l, func(remote.None) (int64, error) { return (*c.rows.Load())(), nil })
	orderOpenTables.Answer(l, func(in api.CompareTables) ([]string, error) { return c.open(ctx, in), nil })
}

func (c *tableComparison) open(ctx context.Context, in api.CompareTables) (unreached []string) {
	options := verify.Options{RowsPerSecond: in.RowsPerSecond, Settle: 30 * time.Second}
	options.Permit = leaderConnectors{c.link}.permit
	c.work, c.failure = c.cluster.Open(ctx, connectorcheck.Request{
		Source: in.Source, Sink: in.Sink, Tables: in.Tables, SinkTable: in.SinkTable, Except: in.Except,
		Repair: in.Repair, Options: options,
	})
	orderCompareTables.Handle(c.link, c.run)
	if c.failure != nil {
		return []string{"cannot open the tables of " + in.Source + " or " + in.Sink}
	}
	c.link.Cleanup(c.work.Close)
	return nil
}

func (c *tableComparison) run(ctx context.Context, _ remote.None) (remote.None, error) {
	c.cluster.Remark = func(text string) { callEvent.AskOrClose(c.link, comparisonEvent{Remark: text}) }
	for _, text := range c.remarks {
		c.cluster.Remark(text)
	}
	if c.failure != nil {
		return remote.None{}, c.failure
	}
	return remote.None{}, errors.Join(c.work.Run(ctx, connectorcheck.Events{
		At: func(table string, rows func() int64) {
			c.rows.Store(&rows)
			callEvent.AskOrClose(c.link, comparisonEvent{At: table})
		},
		Report: func(r *verify.Report) { callEvent.AskOrClose(c.link, comparisonEvent{Report: new(reportOf(r))}) },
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
