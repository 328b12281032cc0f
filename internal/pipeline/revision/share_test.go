package revision_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// shared returns a new pipeline that loads so many rows.
func shared(t *testing.T, source, target string, rows int64, workers int) *stored.Pipeline {
	t.Helper()
	spec := fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], steps: [{mapping: "row.without('a')"}], targets: [{%s}]}`,
		source, target)
	c, err := revision.NewReviser(fixture.StoredOnly{Pipeline: &stored.Pipeline{}}).Prepare(t.Context(),
		fixture.Parse(t, spec))
	if err != nil {
		t.Fatal(err)
	}
	plan := &api.PipelinePlan{Tables: []api.PlannedTable{
		{Source: "source", Rows: rows, Copies: []api.PlannedCopy{{Target: "target", Load: true}}},
	}}
	c.ShareLoad(plan, workers)
	return c.Next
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
