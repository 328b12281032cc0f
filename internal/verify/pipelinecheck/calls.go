package pipelinecheck

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/remote"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// A job's calls for the leader's facts and results. The calls for decisions are in controller.go.
const (
	callProgress = remote.Method[string, *api.Progress]("progress")
	callTable    = remote.Method[tableRequest, *api.Progress]("table")
	callStatus   = remote.Method[string, *api.PipelineStatus]("status")
	callPipeline = remote.Method[string, sentPipeline]("pipeline")
	callToken    = remote.Method[int64, int64]("token")
	callSignal   = remote.Method[signalRequest, none]("signal")
	callAskSink  = remote.Method[sinkRequest, none]("ask-sink")
	callEntry    = remote.Method[tableID, []byte]("entry")
	callSwap     = remote.Method[swapRequest, bool]("swap")
	callRemove   = remote.Method[tableID, none]("remove")
	callSurveyed = remote.Method[[]tableID, none]("surveyed")
	callClaim    = remote.Method[none, bool]("claim")
	callRelease  = remote.Method[none, none]("release")
)

type none = remote.None

type tableRequest struct{ Connector, Table string }

type signalRequest struct {
	Connector string
	Signal    api.Signal
}

type sinkRequest struct {
	Sink    string
	Request guard.Request
}

// swapRequest replaces an entry, if its JSON is still Old.
type swapRequest struct {
	ID  tableID
	Old []byte
	New entry
}

// MarshalText implements encoding.TextMarshaler.
func (id tableID) MarshalText() ([]byte, error) {
	return json.Marshal([]string{id.source, id.sink, id.table})
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *tableID) UnmarshalText(text []byte) error {
	return json.Unmarshal(text, &[]*string{&id.source, &id.sink, &id.table})
}

func idsOf(pairs []*pair) (ids []tableID) {
	for _, p := range pairs {
		ids = append(ids, p.id)
	}
	return ids
}

// sentPipeline adds the states of the members, which a pipeline's JSON lacks.
type sentPipeline struct {
	Pipeline *stored.Pipeline
	States   []commandv1.TargetState
}

func packPipeline(p *stored.Pipeline) sentPipeline {
	sent := sentPipeline{Pipeline: p}
	for _, m := range p.Members {
		sent.States = append(sent.States, m.State)
	}
	return sent
}

func (s sentPipeline) unpack() *stored.Pipeline {
	for i, state := range s.States {
		s.Pipeline.Members[i].State = state
	}
	return s.Pipeline
}

// withLeaderLink returns a worker's view of the cluster. c has only the worker's own parts.
func (c Cluster) withLeaderLink(l *remote.Link) Cluster {
	c.leader = l
	c.Progress = func(connector string) (*api.Progress, error) { return callProgress.Ask(l, connector) }
	c.tableProgress = func(r tableRequest) (*api.Progress, error) { return callTable.Ask(l, r) }
	c.Status = func(name string) (*api.PipelineStatus, error) { return callStatus.Ask(l, name) }
	c.NewToken = func(passed int64) int64 { return callToken.AskOrClose(l, passed) }
	c.Pipeline = func(name string) (*stored.Pipeline, error) {
		sent, err := callPipeline.Ask(l, name)
		return sent.unpack(), err
	}
	c.Signal = func(ctx context.Context, connector string, s api.Signal) error {
		_, err := callSignal.Call(ctx, l, signalRequest{connector, s})
		return err
	}
	c.AskSink = func(ctx context.Context, sink string, request guard.Request) error {
		_, err := callAskSink.Call(ctx, l, sinkRequest{sink, request})
		return err
	}
	return c
}

// now returns the time on the leader's clock. Results from different nodes are ordered by it.
func (c *Cluster) now() time.Time { return time.Now().Add(c.leaderAhead) }

// progressOf returns a connector's progress, which may lack all tables but one. A wait polls it,
// and a pipeline can have thousands of tables.
func (c *Cluster) progressOf(connector, table string) (*api.Progress, error) {
	if c.tableProgress == nil {
		return c.Progress(connector)
	}
	return c.tableProgress(tableRequest{connector, table})
}

func withOnlyTable(p api.Progress, table string) *api.Progress {
	p.Tasks = slices.Clone(p.Tasks)
	for i, task := range p.Tasks {
		p.Tasks[i].Tables = nil
		for _, t := range task.Tables {
			if t.Table == table {
				p.Tasks[i].Tables = append(p.Tasks[i].Tables, t)
			}
		}
	}
	return &p
}

// serveFacts answers a job's calls for the state of the cluster.
func (c *Cluster) serveFacts(l *remote.Link) {
	callProgress.Answer(l, c.Progress)
	callStatus.Answer(l, c.Status)
	callToken.Answer(l, func(passed int64) (int64, error) { return c.NewToken(passed), nil })
	callTable.Answer(l, func(r tableRequest) (*api.Progress, error) {
		p, err := c.Progress(r.Connector)
		if err != nil {
			return nil, err
		}
		return withOnlyTable(*p, r.Table), nil
	})
	callPipeline.Answer(l, func(name string) (sentPipeline, error) {
		p, err := c.Pipeline(name)
		if err != nil {
			return sentPipeline{}, err
		}
		return packPipeline(p), nil
	})
	c.serveWrites(l, func() bool { return false })
}

var errNoOrder = errors.New("the leader has withdrawn the order for the repair")

// serveWrites passes a job's signals and requests on. I10: all but a barrier's token need an open order.
func (c *Cluster) serveWrites(l *remote.Link, isOrdered func() bool) {
	callSignal.Handle(l, func(ctx context.Context, r signalRequest) (none, error) {
		if r.Signal.Type != connectors.SyncSignal && (ctx.Err() != nil || !isOrdered()) {
			return none{}, errNoOrder
		}
		return none{}, c.Signal(ctx, r.Connector, r.Signal)
	})
	callAskSink.Handle(l, func(ctx context.Context, r sinkRequest) (none, error) {
		if ctx.Err() != nil || !isOrdered() {
			return none{}, errNoOrder
		}
		return none{}, c.AskSink(ctx, r.Sink, r.Request)
	})
}

// serveResults answers a job's calls for the entries and the targets of its pipeline.
func (s *Service) serveResults(l *remote.Link, name string) {
	callEntry.Answer(l, func(id tableID) ([]byte, error) { return json.Marshal(s.entry(id)) })
	callSwap.Answer(l, func(r swapRequest) (bool, error) { return s.swap(name, r) })
	callRemove.Answer(l, func(id tableID) (none, error) { s.remove(id); return none{}, nil })
	callSurveyed.Answer(l, func(ids []tableID) (none, error) { s.forgetDropped(name, ids); return none{}, nil })
	callClaim.Answer(l, func(none) (bool, error) {
		release := s.claimTargets(name)
		if release == nil {
			return false, nil
		}
		release = sync.OnceFunc(release)
		l.Cleanup(release)
		callRelease.Answer(l, func(none) (none, error) { release(); return none{}, nil })
		return true, nil
	})
}

func (s *Service) swap(name string, r swapRequest) (isSwapped bool, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	present, err := json.Marshal(s.entries[r.ID.pipeline()][r.ID])
	if err != nil || !bytes.Equal(present, r.Old) {
		return false, err
	}
	s.store(name, r.ID, r.New)
	return true, nil
}

// fetchEntry returns an entry of the leader, and its JSON. That is nil after the end of the link.
func fetchEntry(l *remote.Link, id tableID) (e entry, encoded []byte) {
	encoded = callEntry.AskOrClose(l, id)
	_ = json.Unmarshal(encoded, &e) // the same release has encoded it
	return e, encoded
}

func updateOnLeader(l *remote.Link, id tableID, change func(*entry)) {
	for {
		e, old := fetchEntry(l, id)
		if old == nil {
			return
		}
		change(&e)
		if callSwap.AskOrClose(l, swapRequest{ID: id, Old: old, New: e}) {
			return
		}
	}
}

func claimOnLeader(l *remote.Link) (release func()) {
	if !callClaim.AskOrClose(l, none{}) {
		return nil
	}
	return func() { callRelease.AskOrClose(l, none{}) }
}
