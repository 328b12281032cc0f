package snapshot

import "testing"

func TestTableIsEmptyUntilItsFirstChange(t *testing.T) {
	n := newRig(t, Begin(true)).snap
	n.empties.noteEmpty("d.a", "a")
	n.empties.noteEmpty("d.b", "b")
	n = newRig(t, n.Describe()).snap
	touch(n, "d.a", 1, 1)
	out := map[string]string{}
	n.empties.reportEmpty(out)
	if out["snapshot_empty_topics"] != "b" {
		t.Fatalf("got %v", out)
	}
}
