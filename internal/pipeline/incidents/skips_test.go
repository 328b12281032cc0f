package incidents

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

func parkedIn(p *stored.Pipeline, row string, parts ...string) (all ParkedGroups) {
	for _, part := range parts {
		all.Add(p.End(part), &parked.Queue{Table: "public.a", Row: row})
	}
	return all
}

func TestSkipKeepsTheEventsOfOtherTargets(t *testing.T) {
	t.Parallel()
	p := fixture.Healing(t, fixture.EventFile("/a'", "/a', name: k}, {name: b, url: 'mysql://b/b'}, {name: c, url: 'mysql://c/c'"))
	for _, c := range []struct{ holders, action, target, want string }{
		{"k b", "skip", "", "skip --target k shop public.a\n  millrace pipeline suspended skip --target b shop public.a"},
		{"source b", "skip", "", "skip --target - shop public.a"},
		{"source k b", "skip", "k", "[k]"},
		{"source k b", "skip", api.SharedSteps, "[source]"},
		{"k", "skip", "", "[k]"},
		{"k", "skip", "b", "no such suspended row"},
		{"b c", "skip", "", "[b c]"},
		{"k b", "retry", "", "[k b]"},
	} {
		chosen, err := ChooseParked(p, parkedIn(p, "id=1", strings.Fields(c.holders)...),
			api.ParkedAction{Action: c.action, Table: "public.a", Target: c.target})
		var parts []string
		for _, g := range chosen {
			parts = append(parts, g.Holder.Part)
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

// Earlier releases have stored one label for all rows with a protected key.
func TestSkipRefusesAmbiguousKey(t *testing.T) {
	t.Parallel()
	const label = "who=(protected)"
	p := fixture.Healing(t, fixture.EventFile())
	source := p.End("source")
	source.Config = map[string]string{config.ParkSecret: "s"}
	var all ParkedGroups
	for _, hash := range []string{"1", "2"} {
		all.Add(source, &parked.Queue{Table: "public.a", Key: hash, Row: label})
	}
	for in, isRefused := range map[api.ParkedAction]bool{
		{Action: "skip", Key: label}: true, {Action: "retry", Key: label}: false, {Action: "skip"}: false,
	} {
		if _, err := ChooseParked(p, all, in); (err != nil) != isRefused {
			t.Errorf("%+v: got %v", in, err)
		}
	}
}

func TestEachSkippedRowHasAnIncident(t *testing.T) {
	t.Parallel()
	p := fixture.Healing(t, fixture.EventFile("/a'", "/a', name: k"))
	var h History
	for _, row := range []string{"id=1", "id=2", "id=1"} {
		h.AddSkip(p, parkedIn(p, row, "k")[0], time.Now())
	}
	if len(h.Incidents) != 2 || !strings.Contains(h.Incidents[1].Message, "public.a for target k: row id=2") {
		t.Errorf("incidents: %+v", h.Incidents)
	}
}

func TestEachDiscardIsRecordedOnce(t *testing.T) {
	t.Parallel()
	p, details, now := fixture.Healing(t, fixture.EventFile()), map[string]string{}, time.Now()
	o := status.Observation{Pipeline: p, Reports: map[string]stored.Report{
		p.End("target").Name: {Tasks: []api.TaskProgress{{Detail: details}}},
	}}
	var h History
	var discards parked.Discards
	for i, row := range []string{"id=1", "id=2"} {
		discards.Add("public.a", row, 1, now.Add(time.Duration(i)*time.Second))
		discards.Report(details)
		h.AddDiscards(o, now)
		h.AddDiscards(status.Observation{Pipeline: p}, now) // a new leader has no reports yet
		h.AddDiscards(o, now)
		if len(h.Incidents) != i+1 || h.Incidents[i].Count != 1 || !strings.Contains(h.Incidents[i].Message, row) {
			t.Fatalf("incidents: %+v", h.Incidents)
		}
	}
}
