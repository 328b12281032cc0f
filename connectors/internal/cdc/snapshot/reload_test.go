package snapshot

import "testing"

func TestAbandonedReloadRestoresItsFinding(t *testing.T) {
	r := newEventRig(t)
	n := r.snap
	n.Leftovers("d.a", "was replaced")
	n.reloads.announceReload("d.a", descriptionOf("d.a"))
	n.reloads.startReload("d.a")
	r.expect("begun")
	if len(n.at.Stale) > 0 {
		t.Fatalf("the reload keeps the finding %v", n.at.Stale)
	}
	n.reloads.abandonReloads()
	n.stale.publishIfChanged()
	if len(r.findings[checkCopies]) != 1 || !n.reloads.isIdle("d.a") {
		t.Fatalf("findings %v, reloads %v", r.findings, n.at.Events.reloads)
	}
}
