package snapshot

import "testing"

func TestRenamedTableKeepsItsIDAndIsReloaded(t *testing.T) {
	r := newEventRig(t)
	tables := r.snap.announcer.told.byName
	id := tables["d.a"].Definition.ID
	r.snap.describer.Rehandle("d.a", "d.c")
	r.snap.describer.describe("d.c", descriptionOf("d.c"), false)
	r.expect("begun")
	if tables["d.a"] != nil || tables["d.c"].Definition.ID != id {
		t.Fatal("the entry has not moved to the new name")
	}
}
