package pipelinecheck

import (
	"context"
	"encoding"
	"log/slog"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/verify/remote"
)

// loneNode is a cluster whose leader is its only worker.
type loneNode struct{ remote.Cluster }

func (loneNode) Workers([]remote.Connector) ([]remote.Worker, bool) {
	return []remote.Worker{{HasLabels: true, HasSourceLabels: true}}, true
}

// linkWorker returns a worker's service for the pipeline p, and the leader's end of its link.
func linkWorker(t *testing.T, leader *Service) (*Service, *remote.Link) {
	workers := make(chan *Service, 1)
	d := &remote.Dispatcher{Cluster: loneNode{}, Log: slog.New(slog.DiscardHandler)}
	d.Leader = func(_ context.Context, l *remote.Link) { leader.cluster.serveFacts(l); leader.serveResults(l, "p") }
	d.Worker = func(_ context.Context, l *remote.Link) { workers <- New(Cluster{}.withLeaderLink(l)) }
	prepare := func(context.Context, *remote.Link) ([]string, error) { return nil, nil }
	job, err := d.Open(t.Context(), remote.Request{Prepare: prepare})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(job.Close)
	return <-workers, job.Link
}

func TestWorkerKeepsConcurrentUpdate(t *testing.T) {
	leader, id := New(Cluster{Store: func(string, []byte) {}}), tableID{"p.source", "p.target", `a/"b".c`}
	worker, link := linkWorker(t, leader)
	worker.update("p", id, func(e *entry) {
		leader.update("p", id, func(e *entry) { e.Indexed = true })
		e.Indexes++
	})
	link.Close()
	worker.update("p", id, func(e *entry) { e.Indexes++ })
	if e := leader.entry(id); !e.Indexed || e.Indexes != 1 {
		t.Errorf("the leader has %+v", e)
	}
}

func TestLostWorkerReleasesTargets(t *testing.T) {
	leader := New(Cluster{})
	worker, link := linkWorker(t, leader)
	if worker.claimTargets("p") == nil || leader.claimTargets("p") != nil {
		t.Error("the worker's claim does not hold")
	}
	link.Close()
	if leader.claimTargets("p") == nil {
		t.Error("the claim has outlasted the link")
	}
}

func TestRepairNeedsOpenOrder(t *testing.T) {
	var passed []string
	leader := New(Cluster{Signal: func(_ context.Context, source string, _ api.Signal) error {
		passed = append(passed, source)
		return nil
	}})
	worker, link := linkWorker(t, leader)
	send := func(source, kind string) { _ = worker.cluster.Signal(t.Context(), source, api.Signal{Type: kind}) }
	send("token", connectors.SyncSignal)
	send("unordered", connectors.RepairSignal)
	leader.cluster.serveWrites(link, func() bool { return true })
	send("ordered", connectors.RepairSignal)
	link.Close()
	send("stale", connectors.RepairSignal)
	if !slices.Equal(passed, []string{"token", "ordered"}) {
		t.Errorf("the leader has passed %v", passed)
	}
}

// A field that JSON drops would silently be zero on the other side of a link.
func TestCallsLoseNoFields(t *testing.T) {
	// sentPipeline carries the states, and only a probe reads the rows.
	known := []string{"stored.Member.State", "pipelinecheck.writes.rows"}
	seen := map[reflect.Type]bool{}
	var visit func(reflect.Type)
	visit = func(typ reflect.Type) {
		if seen[typ] || typ.Implements(reflect.TypeFor[encoding.TextMarshaler]()) {
			return
		}
		seen[typ] = true
		switch typ.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Map:
			visit(typ.Elem())
		case reflect.Struct:
			for f := range typ.Fields() {
				isDropped := !f.IsExported() && !f.Anonymous || f.Tag.Get("json") == "-"
				if name := typ.String() + "." + f.Name; isDropped && !slices.Contains(known, name) {
					t.Errorf("JSON drops %s", name)
				}
				visit(f.Type)
			}
		default:
		}
	}
	for _, value := range []any{
		new(openRequest), new(swapRequest), new(reportRequest), new(tellRequest), new(changeSummary),
		new(control.Batch), new(control.Reading), new(control.Grant), new(api.Progress), new(api.PipelinePreview),
	} {
		visit(reflect.TypeOf(value))
	}
}
