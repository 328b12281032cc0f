package watch

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

const joinedSpec = `{pipeline: shop, sources: [{url: "postgres://u@a/shop"}], steps: [
  {join: {table: orders, with: {u: {table: users, on: user_id=id, as: object}}}}, {sum: {table: orders, by: [day]}},
  {function: mask, tables: [notes]}], targets: [{name: copy, url: "postgres://u@b/copy"}, %s]}`

func TestSecondTargetChangesNoPolicy(t *testing.T) {
	t.Parallel()
	for _, second := range []string{"", `{name: events, url: "kafka:///"}`} {
		book := newRulebook(fixture.Expand(t, fixture.Parse(t, fmt.Sprintf(joinedSpec, second))))
		for table, want := range map[string]string{
			"users": "step 1 true [mask]", "totals": "step 1 true [mask]", "notes": " false [mask]", "other": " false []",
		} {
			r := book.rulesOf(control.ID{Source: "source", Target: "copy", Table: "public." + table})
			if got := fmt.Sprint(r.policy.Group, " ", r.policy.Stateful, r.functions); got != want || !r.exists {
				t.Errorf("%s beside %q: %q, want %q", table, second, got, want)
			}
		}
	}
}

func TestConfirmedReloadLimitsJoinedTables(t *testing.T) {
	t.Parallel()
	task := control.Task{ID: control.ID{Source: "source", Target: "copy", Table: "public.totals"}}
	task.Order.ID, task.Connectors.Sink = 7, "sink"
	got := requestsOf(fixture.Expand(t, fixture.Parse(t, fmt.Sprintf(joinedSpec, ""))), []control.Task{task}, nil)
	want := []connectors.ReloadRequest{
		{ID: 7, For: "sink", Tables: definition.AnyOf("users"), Removal: connectors.RemoveFew},
		{ID: 7, For: "sink", Tables: definition.AnyOf("public.orders")},
	}
	if !slices.Equal(got, want) {
		t.Errorf("%+v\nwant %+v", got, want)
	}
}
