package live

import (
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/status"
)

func TestFilesGetNoNotesOfDatabases(t *testing.T) {
	t.Parallel()
	id := control.ID{Source: "source", Target: "target", Table: "public.t"}
	b := &Board{recent: map[control.ID]control.Recent{id: {Uncheckable: true, LeftToSweep: "no key"}}}
	for file, want := range map[string]bool{fixture.Minimal: true, fixture.WithSource("s3://bucket/t.csv"): false} {
		o := status.Observation{Pipeline: fixture.Expand(t, fixture.Parse(t, file))}
		tables := []api.PipelineTable{{Source: id.Source, Target: id.Target, Table: id.Table}}
		b.ShowRecentChecks(tables, o.RecordSources())
		if notes, check := o.Notes(tables), tables[0].RecentCheck; (len(notes) > 0) != want || (check != nil) != want {
			t.Errorf("%sgot the notes %q and the check %+v", file, notes, check)
		}
	}
}
