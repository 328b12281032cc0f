package snapshot

import (
	"maps"
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

func TestMissedCascadeReloadsAllDescendants(t *testing.T) {
	n := newEventRig(t).snap
	for child, parent := range map[string]string{"d.b": "d.a", "d.plain": "d.b"} {
		e := n.announcer.told.byName[child]
		e.Cascades = []Cascade{{Key: connectors.ForeignKey{Parent: parent, OnDelete: "CASCADE"}}}
		n.announcer.told.changed(e)
	}
	n.cascades.ParentChanged("d.a", record.OpUpdate)
	if len(n.at.Events.repeats) > 0 {
		t.Fatalf("an update reloads %v", n.at.Events.repeats)
	}
	n.cascades.ParentChanged("d.a", record.OpDelete)
	if got := slices.Sorted(maps.Keys(n.at.Events.repeats)); !slices.Equal(got, []string{"d.b", "d.plain"}) {
		t.Fatalf("a delete reloads %v", got)
	}
}
