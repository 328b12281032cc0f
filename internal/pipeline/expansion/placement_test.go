package expansion_test

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/expansion"
)

func TestDeliveriesRunOnUpgradedWorkers(t *testing.T) {
	t.Parallel()
	const label = "feature.deliveries=true"
	for source, want := range map[string][]string{
		"":              {"", "", "zone=a"},
		"complete: all": {label, label, "zone=a," + label},
	} {
		d := fixture.Define(t, fixture.Parse(t, "{pipeline: p, sources: [{url: 'file:///in/t.csv', "+source+"}], "+
			"steps: [{sum: {table: t, by: [a]}}], targets: [{url: 'postgres://u@db/b', config: {placement.labels: zone=a}}]}"))
		var got []string
		for _, m := range expansion.NewBlueprint(d).Expand(expansion.NewLayout("", "")) {
			got = append(got, m.Config["placement.labels"])
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: the connectors need the labels %q, want %q", source, got, want)
		}
	}
}
