package pipeline

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// shared returns a new pipeline that loads so many rows.
func shared(t *testing.T, source, target string, rows int64, workers int) *Pipeline {
	t.Helper()
	spec := fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], steps: [{mapping: "row.without('a')"}], targets: [{%s}]}`,
		source, target)
	c, err := NewService(storedOnly{stored: &Pipeline{}}).prepare(t.Context(), mustParse(t, spec))
	if err != nil {
		t.Fatal(err)
	}
	plan := &api.PipelinePlan{Tables: []api.PlannedTable{
		{Source: "source", Rows: rows, Copies: []api.PlannedCopy{{Target: "target", Load: true}}},
	}}
	c.shareLoad(plan, workers)
	return c.next
}

func TestLargeLoadsGetTasks(t *testing.T) {
	t.Parallel()
	const from, to = "postgres://u@a/b", `url: "postgres://u@c/d"`
	for _, x := range []struct {
		source, target string
		rows           int64
		workers        int
		want           string
	}{
		{from, to, 1e6, 3, "3 3"},
		{from, to, 1e6, 9, "4 4"},
		{from, to, 1e6, 1, ""},
		{from, to, 1e3, 3, ""},
		{from + "?tasks.max=8", to, 1e3, 3, "8 8"},
		{from + "?tasks.max=1", to, 1e6, 3, "1"},
		{from, to + ", shape: history", 1e6, 3, "3"},
		{from, `url: "clickhouse://u@c/d"`, 1e6, 3, "3 3"},
		{from, `url: "clickhouse://u@c/d", config: {errors.tolerance: all}`, 1e6, 3, "3"},
		{from, `url: "mongodb://u@c/d"`, 1e6, 3, "3"},
	} {
		p, got := shared(t, x.source, x.target, x.rows, x.workers), ""
		for _, m := range p.Members {
			got += " " + m.Config[config.TasksMax]
		}
		if got = strings.Join(strings.Fields(got), " "); got != x.want {
			t.Errorf("%+v: %q", x, got)
		}
	}
}

func TestSpareTasksLeave(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		options string
		state   api.TableState
		change  func(source, sink *Report)
		want    int
	}{
		"during the load":   {state: api.TableLoading},
		"after the load":    {state: api.TableStreaming, want: 2},
		"tasks of the user": {options: "?tasks.max=2", state: api.TableStreaming, want: 1},
		"failed step": {
			state: api.TableLoading, want: 1, change: func(source, _ *Report) { source.Tasks[0].State = "FAILED" },
		},
		"rounded values": {state: api.TableStreaming, want: 1, change: func(_, sink *Report) {
			sink.Problems = []health.Problem{{Code: connectors.CodeValuesChanged}}
		}},
		"replaced values": {state: api.TableStreaming, want: 1, change: func(_, sink *Report) {
			sink.Tasks[0].Detail = map[string]string{"replaced.zero.dates": "1"}
		}},
	} {
		p := shared(t, "postgres://u@a/b"+x.options, `url: "postgres://u@c/d"`, 1e6, 3)
		p.Members[0].State, p.Members[1].State = running, running
		tables := []api.TableProgress{{Source: p.Members[0].Name, Table: "public.t", State: x.state}}
		source := Report{Current: true, Tasks: []api.TaskProgress{{State: "RUNNING"}}}
		sink := Report{Current: true, Tasks: []api.TaskProgress{{State: "RUNNING", Tables: tables}}}
		if x.change != nil {
			x.change(&source, &sink)
		}
		o := observation{Pipeline: p, reports: map[string]Report{p.Members[0].Name: source, p.Members[1].Name: sink}}
		if got := o.withSpareTasks(); len(got) != x.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
