package planning

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/revision"
)

// The golden file has the keys that each URL sets as a source and as a target, and what the plan
// says.
func TestPastedURLs(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	for _, url := range fixture.PastedURLs {
		fmt.Fprintln(&b, url)
		for _, kind := range []connectors.Kind{connectors.KindSource, connectors.KindSink} {
			scheme, _, _ := strings.Cut(url, "://")
			if _, err := definition.ParseAddress(scheme+"://host", kind); err != nil {
				continue
			}
			for _, line := range describeURL(t, url, kind) {
				fmt.Fprintf(&b, "  %s: %s\n", kind, line)
			}
		}
	}
	testkit.Golden(t, "testdata/urls.txt", b.String())
}

func describeURL(t *testing.T, url string, kind connectors.Kind) (lines []string) {
	t.Helper()
	spec, i := fixture.Parse(t, fixture.Minimal), 0
	if kind == connectors.KindSource {
		spec.Sources[0].URL = url
	} else {
		spec.Sources[0].URL, spec.Targets[0].URL, i = "mysql://u@elsewhere/x", url, 1
	}
	d, err := definition.Define(spec)
	if err != nil {
		return []string{err.Error()}
	}
	if shown := fmt.Sprint(definition.HideSecrets(spec)); strings.Contains(shown, "s3cret") {
		t.Errorf("a secret is shown: %s", shown)
	}
	m, a := expansion.NewBlueprint(d).Expand(fixture.FixedLayout(""))[i],
		[]*definition.Location{d.Sources[0].Location, d.Targets[0].Location}[i]
	plain := expansion.NewBlueprint(fixture.Define(t,
		fixture.Parse(t, fixture.Edited([]string{"mysql://cdc:s3cret@db/shop", "postgres://loader@dw/warehouse"}[i],
			a.Endpoint.Example)))).Expand(fixture.FixedLayout(""))[i].Config
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(m.Config)) {
		if m.Config[key] != plain[key] && !strings.Contains(key, "table") && key != "slot.name" {
			pairs = append(pairs, key+"="+m.Config[key])
		}
	}
	p := planRun{
		Change: &revision.Change{Blueprint: expansion.NewBlueprint(d), Action: api.PlanCreate}, out: &api.PipelinePlan{},
	}
	p.addRemarks(m, true)
	lines = []string{strings.Join(pairs, " ")}
	for _, problem := range p.out.Problems {
		lines = append(lines, strings.TrimSpace(problem.Severity+": "+problem.Message+" "+problem.Fix))
	}
	return lines
}
