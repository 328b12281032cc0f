package revision_test

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

type silentCluster struct{ fixture.StoredOnly }

func (silentCluster) Report(string) stored.Report { return stored.Report{} }

func TestCutsOfEdits(t *testing.T) {
	t.Parallel()
	const (
		shop, other = "url: 'postgres://u@127.0.0.1:1/shop'", "url: 'postgres://u@127.0.0.1:1/other'"
		hook        = "url: 'webhook://u:p@127.0.0.1:1/in', key: [id]"
		mirror      = "url: 'postgres://u@127.0.0.1:1/copy'"
		history     = mirror + ", shape: history"
		events      = "url: 'kafka:///a'"
		renamed     = ", name: renamed"
		folder      = "url: 'file:///in', key: [id]"
		archive     = mirror + ", config: {delete.enabled: 'false'}"
		filtered    = mirror + `, steps: [{mapping: 'op != "delete"'}]`
		called      = mirror + ", steps: [{function: f}]"
		masked      = mirror + `, steps: [{mapping: 'row.id > 5 ? row.without("a") : drop'}]`
	)
	for name, c := range map[string]struct {
		source, target, nextSource, nextTarget string
		want                                   backlog.Need
	}{
		"new mirror":             {shop, mirror, shop, mirror + renamed, backlog.NoNeed},
		"new history":            {shop, history, shop, history + renamed, backlog.EveryChange},
		"mirror of a webhook":    {hook, mirror, hook, mirror + renamed, backlog.ReadsOnce},
		"mirror of files":        {folder, mirror, folder, mirror + renamed, backlog.OtherRows},
		"archive":                {shop, archive, shop, archive + renamed, backlog.EveryChange},
		"archive by a mapping":   {shop, filtered, shop, filtered + renamed, backlog.EveryChange},
		"archive by a function":  {shop, called, shop, called + renamed, backlog.EveryChange},
		"mirror of some rows":    {shop, masked, shop, masked + renamed, backlog.NoNeed},
		"other database":         {shop, mirror, other, mirror, backlog.OtherRows},
		"removed events":         {shop, events, shop, mirror + renamed, backlog.EveryChange},
		"table leaves events":    {shop, events, shop, events + ", tables: [b]", backlog.EveryChange},
		"table leaves a mirror":  {shop, mirror, shop, mirror + ", tables: [b]", backlog.NoNeed},
		"events get a condition": {shop, events, shop, events + `, when: 'op == "insert"'`, backlog.NoNeed},
	} {
		const file = "{pipeline: p, sources: [{%s}], targets: [{%s}]}"
		old := fixture.Healing(t, fmt.Sprintf(file, c.source, c.target))
		cluster := silentCluster{fixture.StoredOnly{Pipeline: old}}
		next := fixture.Parse(t, fmt.Sprintf(file, c.nextSource, c.nextTarget))
		edit, err := revision.NewReviser(cluster).Prepare(t.Context(), next)
		if err != nil {
			t.Fatal(name, err)
		}
		got := backlog.NoNeed
		for _, cut := range edit.Cuts(cluster) {
			got = cut.Need()
			if !cut.Selects("public.a") || cut.IsPartial == cut.Selects("public.b") {
				t.Errorf("%s: the cut has the wrong tables", name)
			}
		}
		if got != c.want {
			t.Errorf("%s: the need is %q, want %q", name, got, c.want)
		}
	}
}
