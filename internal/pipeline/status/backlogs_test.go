package status

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

func TestWaitForUserIsNoBacklog(t *testing.T) {
	t.Parallel()
	p := fixture.Healing(t, `{pipeline: p, sources: [{url: 'postgres://u@db/a'}], targets: [{url: 'postgres://u@db/b'}]}`)
	for i := range p.Members {
		p.Members[i].State = stored.Running
	}
	idle := &api.RecentWork{LagMS: 9000, Backlog: 5, SpanMS: 5000, KafkaMS: 5000}
	for code, c := range map[connectors.Code]struct {
		part  string
		work  *api.RecentWork
		state api.TableState
	}{
		connectors.CodeStepFails:         {"target", idle, api.TableStreaming},
		connectors.CodeReloadUnconfirmed: {"source", nil, api.TableReloading},
	} {
		tables := []api.PipelineTable{{Source: "source", Target: "target", Table: "public.a", State: c.state}}
		report := stored.Report{Tasks: []api.TaskProgress{{State: "RUNNING", Recent: c.work}}}
		o := Observation{Pipeline: p, Reports: map[string]stored.Report{p.End(c.part).Name: report}}
		if len(o.backlogs(tables)) != 1 {
			t.Errorf("without %s, there is no backlog", code)
		}
		report.Problems = []health.Problem{{Code: code, Table: "public.a"}}
		o.Reports[p.End(c.part).Name] = report
		if got := o.backlogs(tables); len(got) > 0 {
			t.Errorf("with %s, got %+v", code, got)
		}
	}
}
