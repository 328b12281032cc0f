package expansion_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/expansion"
)

// A change of a key with RowsChange in this file reloads users' pipelines at their next change.
func TestExpansion(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	for _, text := range []string{fixture.Minimal, fullFile(t)} {
		for _, m := range fixture.Expand(t, fixture.Parse(t, text)).Members {
			fmt.Fprintln(&b, m.Role, m.Part)
			for _, key := range slices.Sorted(maps.Keys(m.Config)) {
				fmt.Fprintf(&b, "  %s=%s\n", key, strings.ReplaceAll(m.Config[key], "\n", "\n    "))
			}
		}
	}
	testkit.Golden(t, "testdata/connectors.txt", b.String())
}

func TestSearchTargetHasNoKeyForZeroDates(t *testing.T) {
	t.Parallel()
	p := fixture.Expand(t, fixture.Parse(t, fixture.Edited("postgres://loader@dw/warehouse", "opensearch://dw/")))
	if _, set := p.Members[1].Config["zero.dates"]; set {
		t.Error("the sink refuses the key zero.dates")
	}
}

func TestClustersHaveTheirOwnSlots(t *testing.T) {
	d := fixture.Define(t, api.PipelineSpec{
		Name: "shop", Sources: []api.PipelineSource{{URL: "postgres://cdc@db/shop?tasks.max=3"}},
		Targets: []api.PipelineTarget{{URL: "postgres://loader@dw/copy"}},
	})
	plain, named := expansion.NewBlueprint(d).Expand(fixture.FixedLayout("millrace."))[0].Config, expansion.NewBlueprint(d).Expand(fixture.FixedLayout("prod.millrace."))[0].Config
	if plain["slot.name"] == named["slot.name"] || named["tasks.max"] != "3" {
		t.Errorf("without a cluster name: %v\nwith one: %v", plain, named)
	}
}

func TestPausedNamesStayOneItem(t *testing.T) {
	t.Parallel()
	p := fixture.Expand(t, fixture.Parse(t, fixture.Minimal+`paused: ["shop.a,b", "shop.* "]`))
	if got := p.Members[1].Config["paused.tables"]; got != `shop.a\x2cb,shop.*\x20` {
		t.Errorf("paused.tables=%s", got)
	}
}
