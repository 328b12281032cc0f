package pipeline

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/telemetry/health"
)

func parkedIn(p *Pipeline, row string, parts ...string) (all parkedGroups) {
	for _, part := range parts {
		all.add(p.End(part), &parked.Queue{QueueID: parked.QueueID{Table: "public.a"}, Row: row})
	}
	return all
}

func TestSkipKeepsTheEventsOfOtherTargets(t *testing.T) {
	t.Parallel()
	p := healing(t, eventFile("/a'", "/a', name: k}, {name: b, url: 'mysql://b/b'}, {name: c, url: 'mysql://c/c'"))
	for _, c := range []struct{ holders, action, target, want string }{
		{"k b", "skip", "", "skip --target k shop public.a\n  millrace pipeline parked skip --target b shop public.a"},
		{"source b", "skip", "", "skip --target - shop public.a"},
		{"source k b", "skip", "k", "[k]"},
		{"source k b", "skip", api.SharedSteps, "[source]"},
		{"k", "skip", "", "[k]"},
		{"k", "skip", "b", "no such parked row"},
		{"b c", "skip", "", "[b c]"},
		{"k b", "retry", "", "[k b]"},
	} {
		chosen, err := p.chooseParked(parkedIn(p, "id=1", strings.Fields(c.holders)...),
			api.ParkedAction{Action: c.action, Table: "public.a", Target: c.target})
		var parts []string
		for _, g := range chosen {
			parts = append(parts, g.holder.Part)
		}
		got := fmt.Sprint(parts)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestEachSkippedRowHasAnIncident(t *testing.T) {
	t.Parallel()
	p := healing(t, eventFile("/a'", "/a', name: k"))
	var h history
	for _, row := range []string{"id=1", "id=2", "id=1"} {
		h.addSkip(p, parkedIn(p, row, "k")[0], time.Now())
	}
	if len(h.Incidents) != 2 || !strings.Contains(h.Incidents[1].Message, "public.a for target k: row id=2") {
		t.Errorf("incidents: %+v", h.Incidents)
	}
}

func TestEachDiscardIsRecordedOnce(t *testing.T) {
	t.Parallel()
	p, details, now := healing(t, eventFile()), map[string]string{}, time.Now()
	o := observation{Pipeline: p, reports: map[string]Report{
		p.End("target").Name: {Tasks: []api.TaskProgress{{Detail: details}}},
	}}
	var h history
	var discards parked.Discards
	for i, row := range []string{"id=1", "id=2"} {
		discards.Add("public.a", row, 1, now.Add(time.Duration(i)*time.Second))
		discards.Report(details)
		h.addDiscards(o, now)
		h.addDiscards(observation{Pipeline: p}, now) // a new leader has no reports yet
		h.addDiscards(o, now)
		if len(h.Incidents) != i+1 || h.Incidents[i].Count != 1 || !strings.Contains(h.Incidents[i].Message, row) {
			t.Fatalf("incidents: %+v", h.Incidents)
		}
	}
}

func TestPlanWarnsOfUndeliveredChanges(t *testing.T) {
	t.Parallel()
	const mask = `[{mapping: 'row.without("x")', tables: [a]}]`
	narrowed, masked := eventFile("/a'", "/a', tables: [b]"), eventFile("[]", mask)
	a, b := undelivered{tables: []string{"public.a"}}, undelivered{tables: []string{"public.b"}}
	for name, c := range map[string]struct {
		file    string
		waiting undelivered
		want    string
	}{
		"dropped table": {narrowed, a, "never gets"},
		"kept table":    {narrowed, b, "[]"},
		"halted target": {narrowed, undelivered{isHalted: true}, "may wait"},
		"masked table":  {masked, a, "[]"},
		"removed table": {eventFile("shop,", "shop, exclude: [a],"), a, "never gets"},
		"mask in sink":  {eventFile("/a'", "/a', steps: "+mask), a, "[]"},
	} {
		change, err := NewService(storedOnly{stored: healing(t, eventFile())}).prepare(t.Context(), mustParse(t, c.file))
		if err != nil {
			t.Fatal(name, err)
		}
		p := &planner{change: change, out: &api.PipelinePlan{Tables: []api.PlannedTable{{Table: "public.a"}}}}
		got := fmt.Sprint(p.findingsOfUndelivered(change.next.End("target"), c.waiting))
		if !strings.Contains(got, c.want) || len(change.switched) > 0 {
			t.Errorf("%s: got %s, and drains %v", name, got, change.switched)
		}
	}
}

// holdingCluster has sinks that hold the table public.a.
type holdingCluster struct{ *memoryCluster }

func (holdingCluster) Report(string) Report {
	return Report{Problems: []health.Problem{{Code: connectors.CodeRowRejected, Table: "public.a"}}}
}

func (holdingCluster) SinkNotes(context.Context, string) (map[string]json.RawMessage, error) {
	return map[string]json.RawMessage{}, nil
}

func TestSkipOfATableWithoutParkedRows(t *testing.T) {
	t.Parallel()
	c := holdingCluster{&memoryCluster{t: t}}
	c.put(healing(t, `{pipeline: p, sources: [{url: 'postgres://u@db/a'}], targets: [{url: 'http://h/'}]}`))
	_, err := NewService(c).RetryParked(t.Context(), "p", api.ParkedAction{Action: actionSkip, Table: "b"})
	if !strings.Contains(fmt.Sprint(err), "no such parked row; millrace pipeline parked list p") {
		t.Error(err)
	}
}
