package pipeline

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
)

func TestWaitingRepairs(t *testing.T) {
	t.Parallel()
	var asking control.Copy
	asking.Phase = control.NeedsConfirmation
	asking.Found.Counts = control.Counts{Missing: 1, Extra: 20, Changed: 3}
	repairing, truncated, withheld := asking, asking, asking
	repairing.Phase = control.Repairing
	truncated.Found.Truncated = true
	withheld.Damage = control.Withheld
	o := observation{
		copies: map[control.ID]control.Copy{
			{Table: "asking"}: asking, {Table: "repairing"}: repairing, {Table: "split"}: asking,
			{Table: "truncated"}: truncated, {Table: "withheld"}: withheld,
		},
		proofs: map[copyID]*api.TableProof{{table: "split"}: {Created: []string{"lines"}}},
	}
	want := []api.WaitingRepair{
		{Table: "asking", Deletes: 20, Overwrites: 3, Inserts: 1},
		{Table: "split", Deletes: 20, Overwrites: 3, Inserts: 1, AtLeast: true},
		{Table: "truncated", Deletes: 20, Overwrites: 3, Inserts: 1, AtLeast: true},
		{Table: "withheld"},
	}
	if got := o.waitingRepairs(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestFilesGetNoNotesOfDatabases(t *testing.T) {
	t.Parallel()
	id := control.ID{Source: "source", Target: "target", Table: "public.t"}
	b := &board{recent: map[control.ID]control.Recent{id: {Uncheckable: true, LeftToSweep: "no key"}}}
	for file, want := range map[string]bool{minimal: true, withSource("s3://bucket/t.csv"): false} {
		o := observation{Pipeline: expanded(t, mustParse(t, file))}
		tables := []api.PipelineTable{{Source: id.Source, Target: id.Target, Table: id.Table}}
		b.showRecentChecks(tables, o.recordSources())
		if notes, check := o.notes(tables), tables[0].RecentCheck; (len(notes) > 0) != want || (check != nil) != want {
			t.Errorf("%sgot the notes %q and the check %+v", file, notes, check)
		}
	}
}
