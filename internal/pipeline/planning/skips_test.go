package planning

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/revision"
)

func TestPlanWarnsOfUndeliveredChanges(t *testing.T) {
	t.Parallel()
	const mask = `[{mapping: 'row.without("x")', tables: [a]}]`
	narrowed, masked := fixture.EventFile("/a'", "/a', tables: [b]"), fixture.EventFile("[]", mask)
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
		"removed table": {fixture.EventFile("shop,", "shop, exclude: [a],"), a, "never gets"},
		"mask in sink":  {fixture.EventFile("/a'", "/a', steps: "+mask), a, "[]"},
	} {
		change, err := revision.NewReviser(fixture.StoredOnly{Pipeline: fixture.Healing(t,
			fixture.EventFile())}).Prepare(t.Context(), fixture.Parse(t, c.file))
		if err != nil {
			t.Fatal(name, err)
		}
		p := &planRun{Change: change, out: &api.PipelinePlan{Tables: []api.PlannedTable{{Table: "public.a"}}}}
		got := fmt.Sprint(p.findingsOfUndelivered(change.Next.End("target"), c.waiting))
		if !strings.Contains(got, c.want) || len(change.Switched) > 0 {
			t.Errorf("%s: got %s, and drains %v", name, got, change.Switched)
		}
	}
}
