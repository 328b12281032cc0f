package planning

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

type unscaledCluster struct{ fixture.StoredOnly }

func (unscaledCluster) FunctionScale(string) map[string]string { return nil }

// plannerOf returns the planner of a change between two files, for 100 lines and 10 users.
func plannerOf(t *testing.T, before, after string) (*Planner, *planRun) {
	t.Helper()
	cluster := unscaledCluster{fixture.StoredOnly{Pipeline: &stored.Pipeline{}}}
	if before != "" {
		cluster.Pipeline = fixture.Healing(t, before)
	}
	s := New(cluster, live.New(cluster))
	c, err := s.reviser.Prepare(t.Context(), fixture.Parse(t, after))
	if err != nil {
		t.Fatal(err)
	}
	p := &planRun{Change: c, out: &api.PipelinePlan{}}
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

func TestOrderAndSlowPolicyReloadNothing(t *testing.T) {
	t.Parallel()
	file := fixture.FileWith(`{function: f, ORDER SLOW}, {function: g, ORDER SLOW},
		{function: s, config: {transform.state.enabled: "true"}, ORDER SLOW}`,
		`{name: fn, function: h, ORDER}, {name: web, url: 'https://h/x', ORDER}`)
	without := strings.NewReplacer("ORDER", "", "SLOW", "").Replace(file)
	with := strings.NewReplacer("ORDER", "order_by: [a, b],", "SLOW", "on_slow: queue").Replace(file)
	_, added := plannerOf(t, without, with)
	_, removed := plannerOf(t, with, without)
	for _, p := range []*planRun{added, removed} {
		if p.Action != api.PlanChange || p.NeedsStop() || len(p.Repaired) > 0 {
			t.Errorf("%s with the loads %v replaces %v", p.Action, p.Loads, p.Replaced().Members)
		}
	}
	configs := fmt.Sprint(added.Next.Members)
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
		s, p := plannerOf(t, fixture.FileWith("", ""), fixture.FileWith(c[0], c[1]))
		p.checkSteps(t.Context())
		for _, f := range s.live.FunctionsOf(p.Next) {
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
		{"", fixture.FileWith(f, ""), "Function f (step 1) gets about 110 rows, from public.lines, public.users."},
		{fixture.FileWith(f, ""), fixture.FileWith(f, ""), ""},
		{fixture.FileWith(f, ""), fixture.FileWith(f, second), "Function f (step 1) gets about 10 rows again, from public.users."},
		{fixture.FileWith(f, ""), fixture.FileWith(f, `{function: g}`), ""},
		{
			"", fixture.FileWith("", `{function: g, origins: [load], tables: [lines], when: "row.id > 1"}`),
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

func TestForecastOfOneRow(t *testing.T) {
	t.Parallel()
	if got := describeCalls(api.PlannedCalls{Rows: 1, Tables: []string{"t"}}); !strings.Contains(got, "about 1 row,") {
		t.Error(got)
	}
}
