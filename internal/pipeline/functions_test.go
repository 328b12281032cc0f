package pipeline

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
)

// fileWith returns a pipeline with some steps, a copy, and further targets.
func fileWith(steps, targets string) string {
	return fmt.Sprintf(`{pipeline: p, sources: [{name: db, url: 'postgres://u@db/shop'}], steps: [%s],
		targets: [{name: dw, url: 'postgres://u@dw/copy'}, %s]}`, steps, targets)
}

// plannerOf returns the planner of a change between two files, for 100 lines and 10 users.
func plannerOf(t *testing.T, before, after string) (*Service, *planner) {
	t.Helper()
	cluster := &memoryCluster{t: t, writesLeft: -1, states: states{}}
	if before != "" {
		cluster.put(healing(t, before))
	}
	s := NewService(cluster)
	c, err := s.prepare(t.Context(), mustParse(t, after))
	if err != nil {
		t.Fatal(err)
	}
	p := &planner{change: c, out: &api.PipelinePlan{}}
	add := func(name, column string, rows int64) {
		table := &record.Table{Name: name, Key: []int{0}, Columns: []record.Column{{Name: "id"}, {Name: column}}}
		p.surveyed = append(p.surveyed, connectors.SurveyedTable{Table: table, PartialOldRows: true})
		p.out.Tables = append(p.out.Tables, api.PlannedTable{
			Source: "db", Table: "public." + name, Rows: rows, ValueColumns: []string{column},
		})
	}
	add("lines", "order_id", 100)
	add("users", "email", 10)
	return s, p
}

func TestInvalidOrderAndSlowPolicy(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]string{
		{`{function: f, order_by: [a], on_error: park}`, "", "would overtake"},
		{"", `{function: f, order_by: [a], on_error: park}`, "would overtake"},
		{`{function: f, order_by: []}`, "", "1 to 16 entries"},
		{`{function: f, order_by: ["a,b"]}`, "", "one column in each entry"},
		{`{function: f, on_slow: que}`, "", "queue"},
		{`{mapping: row, on_slow: queue}`, "", "only a function"},
		{`{mapping: row, order_by: [a]}`, "", "only a function"},
		{`{function: f, config: {function.order.by: a}}`, "", "use order_by"},
		{"", `{url: 'clickhouse://h/d', order_by: [a]}`, "use layout"},
	} {
		if _, err := ParseFile([]byte(fileWith(c[0], c[1]))); !strings.Contains(fmt.Sprint(err), c[2]) {
			t.Errorf("%s%s: %v, want %s", c[0], c[1], err, c[2])
		}
	}
}

func TestOrderAndSlowPolicyReloadNothing(t *testing.T) {
	t.Parallel()
	file := fileWith(`{function: f, ORDER SLOW}, {function: g, ORDER SLOW},
		{function: s, config: {transform.state.enabled: "true"}, ORDER SLOW}`,
		`{name: fn, function: h, ORDER}, {name: web, url: 'https://h/x', ORDER}`)
	without := strings.NewReplacer("ORDER", "", "SLOW", "").Replace(file)
	with := strings.NewReplacer("ORDER", "order_by: [a, b],", "SLOW", "on_slow: queue").Replace(file)
	_, added := plannerOf(t, without, with)
	_, removed := plannerOf(t, with, without)
	for _, p := range []*planner{added, removed} {
		if p.action != api.PlanChange || p.needsStop() || len(p.repaired) > 0 {
			t.Errorf("%s with the loads %v replaces %v", p.action, p.loads, p.replaced().Members)
		}
	}
	configs := fmt.Sprint(added.next.Members)
	if strings.Count(configs, "order.by:a,b") != 5 || strings.Count(configs, "function.on.slow:queue") != 3 {
		t.Errorf("the connectors lack keys: %s", configs)
	}
}

func TestPlanOfOrderAndQueues(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]string{
		{`{function: f, order_by: [Order_id]}`, "", "error: No table has all columns"},
		{"", `{function: f, tables: [users], order_by: [order_id]}`, "error: No table has all columns"},
		{`{mapping: 'row.without("email")'}, {function: f, order_by: [email]}`, "", "error: No table has all columns"},
		{`{function: f, order_by: [order_id]}`, "", "order of each key: public.users."},
		{`{function: f, order_by: [order_id]}`, "", "note: The source logs only the key of a deleted row of public.lines"},
		{`{function: f, on_slow: queue}`, "", "outside whole transactions"},
		{`{function: f}, {function: g, config: {function.instances.max: auto}}`, "", "outside whole transactions"},
		{`{function: f, on_slow: queue, config: {transform.state.enabled: "true"}}`, "", "because it keeps state"},
		{`{function: f, on_slow: queue, config: {errors.tolerance: all}}`, "", "warning: The step cannot queue"},
		{"", `{url: 'postgres://u@dw/b', steps: [{function: f, on_slow: queue}]}`, "inside the target"},
	} {
		s, p := plannerOf(t, fileWith("", ""), fileWith(c[0], c[1]))
		p.checkSteps(t.Context())
		for _, f := range s.functionsOf(p.next) {
			p.checkQueueing(f)
		}
		var got strings.Builder
		for _, problem := range p.out.Problems {
			fmt.Fprintf(&got, "%s: %s\n", problem.Severity, problem.Message)
		}
		if !strings.Contains(got.String(), c[2]) {
			t.Errorf("the plan of %s%s lacks %q:\n%s", c[0], c[1], c[2], &got)
		}
	}
}

// TestPlannedCallsAreTheRealOnes compares such numbers with a function's calls.
func TestForecastOfCalls(t *testing.T) {
	t.Parallel()
	const f, second = `{function: f}`, `{name: b, url: 'postgres://u@dw/b', tables: [users]}`
	for _, c := range [][3]string{
		{"", fileWith(f, ""), "Function f (step 1) gets about 110 rows, from public.lines, public.users."},
		{fileWith(f, ""), fileWith(f, ""), ""},
		{fileWith(f, ""), fileWith(f, second), "Function f (step 1) gets about 10 rows again, from public.users."},
		{fileWith(f, ""), fileWith(f, `{function: g}`), ""},
		{
			"", fileWith("", `{function: g, origins: [load], tables: [lines], when: "row.id > 1"}`),
			"Function g (target) gets up to about 100 rows, from public.lines.",
		},
	} {
		_, p := plannerOf(t, c[0], c[1])
		var got []string
		for _, calls := range (forecast{p}).calls() {
			got = append(got, calls.Message)
		}
		if strings.Join(got, " ") != c[2] {
			t.Errorf("%s: %q, want %q", c[1], got, c[2])
		}
	}
}

func TestQueueDelaysOnlyItsTables(t *testing.T) {
	t.Parallel()
	p := healing(t, fileWith(`{function: f}, {sum: {table: lines, by: [order_id]}}`, ""))
	o := observation{Pipeline: p, reports: map[string]Report{}, copies: map[control.ID]control.Copy{}}
	for i, m := range p.Members {
		p.Members[i].State = running
		o.reports[m.Name] = Report{Current: true, Tasks: []api.TaskProgress{{State: "RUNNING"}}}
	}
	source, sink := &o.reports[p.End("db").Name].Tasks[0], &o.reports[p.End("dw").Name].Tasks[0]
	source.LagMS, source.OtherTablesLagMS = 9000, 20
	source.WaitingTables = []api.WaitingTable{{Table: "public.lines", Changes: 5, LagMS: 9000, Slow: true}}
	for _, name := range []string{"public.lines", "public.totals", "public.users"} {
		sink.Tables = append(sink.Tables, api.TableProgress{Table: name, State: api.TableStreaming})
	}
	status := o.status()
	for i, want := range []string{
		"catching-up 9000 false true", "catching-up 9000 false true", "streaming 20 true false",
	} {
		x := status.Tables[i]
		got := fmt.Sprintf("%s %d %v %v", x.State, x.LagMS, x.WholeTransactions, o.streams()[0].Tables[x.Table].Queued)
		if got != want {
			t.Errorf("%s: %s, want %s", x.Table, got, want)
		}
	}
	if status.State != api.PipelineStreaming || !strings.Contains(fmt.Sprint(status.Notes), "lines queue in Kafka") {
		t.Errorf("%s: %v", status.State, status.Notes)
	}
	source.WaitingTables[0].Table = ""
	if f, _ := p.hostedBy(p.End("db")); !strings.HasSuffix(o.holdNote(f), "millrace function scale f --max auto") {
		t.Errorf("a step that holds the source has the note %q", o.holdNote(f))
	}
}

func TestForecastOfOneRow(t *testing.T) {
	t.Parallel()
	if got := describeCalls(api.PlannedCalls{Rows: 1, Tables: []string{"t"}}); !strings.Contains(got, "about 1 row,") {
		t.Error(got)
	}
}
