package status

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

func TestQueueDelaysOnlyItsTables(t *testing.T) {
	t.Parallel()
	p := fixture.Healing(t, fixture.FileWith(`{function: f}, {sum: {table: lines, by: [order_id]}}`, ""))
	o := Observation{Pipeline: p, Reports: map[string]stored.Report{}, CopyStates: map[control.ID]control.Copy{}}
	for i, m := range p.Members {
		p.Members[i].State = stored.Running
		o.Reports[m.Name] = stored.Report{Current: true, Tasks: []api.TaskProgress{{State: "RUNNING"}}}
	}
	source, sink := &o.Reports[p.End("db").Name].Tasks[0], &o.Reports[p.End("dw").Name].Tasks[0]
	source.LagMS, source.OtherTablesLagMS = 9000, 20
	source.WaitingTables = []api.WaitingTable{{Table: "public.lines", Changes: 5, LagMS: 9000, Slow: true}}
	for _, name := range []string{"public.lines", "public.totals", "public.users"} {
		sink.Tables = append(sink.Tables, api.TableProgress{Table: name, State: api.TableStreaming})
	}
	status := o.Status()
	for i, want := range []string{
		"catching-up 9000 false true", "catching-up 9000 false true", "streaming 20 true false",
	} {
		x := status.Tables[i]
		got := fmt.Sprintf("%s %d %v %v", x.State, x.LagMS, x.WholeTransactions, o.Streams()[0].Tables[x.Table].Queued)
		if got != want {
			t.Errorf("%s: %s, want %s", x.Table, got, want)
		}
	}
	if status.State != api.PipelineStreaming || !strings.Contains(fmt.Sprint(status.Notes), "lines queue in Kafka") {
		t.Errorf("%s: %v", status.State, status.Notes)
	}
	source.WaitingTables[0].Table = ""
	if f, _ := HostedBy(p, p.End("db")); !strings.HasSuffix(o.holdNote(f), "millrace function scale f --max auto") {
		t.Errorf("a step that holds the source has the note %q", o.holdNote(f))
	}
}

func TestFailedMappingGetsNoAdviceOnFunction(t *testing.T) {
	t.Parallel()
	p := fixture.Healing(t, fixture.FileWith(`{function: f, tables: [a, b]}, {mapping: "row.x > 1", tables: [b, c]}`, ""))
	for table, want := range map[string]string{
		"a": "function f has failed", "b": "If the failed step is step 1", "c": "",
	} {
		problems := []health.Problem{{Code: connectors.CodeStepFails, Table: "public." + table}}
		adviseOnFunction(p, p.End("db"), problems)
		if fix := problems[0].Fix; !strings.Contains(fix, want) || want == "" && fix != "" {
			t.Errorf("%s: got %q, want %q", table, fix, want)
		}
	}
}
