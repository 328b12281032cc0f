package status

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
)

func TestRepeatedCallsHaveOnlyCountedNumbers(t *testing.T) {
	t.Parallel()
	o := Observation{Pipeline: fixture.Healing(t, `{pipeline: p, sources: [{url: 'postgres://u@db/a'}], steps: [{function: f}],
		targets: [{url: 'postgres://u@db/b'}]}`)}
	table := func(name string, proof *api.TableProof) api.PipelineTable {
		return api.PipelineTable{
			Source: "source", Target: "target", Table: name, State: api.TableReloading, RowsLoaded: 3, Proof: proof,
		}
	}
	counted := table("public.a", &api.TableProof{Rows: 4000})
	for want, tables := range map[string][]api.PipelineTable{
		"4,000 or more":     {counted},
		"number is unknown": {counted, table("public.b", nil)},
	} {
		if notes := fmt.Sprint(o.repeatedCallNotes(tables)); !strings.Contains(notes, want) {
			t.Errorf("got %s, want %s", notes, want)
		}
	}
}
