package snapshot

import "testing"

func TestReloadEventsSurroundAllRows(t *testing.T) {
	r := newEventRig(t)
	r.snap.Reload("d.a", "has changed")
	r.serve(r.snap.loop.requested)
	r.expect("begun", "1", "2", "3", "4", "5", "ended")
	r.snap.Reload("d.plain", "has changed")
	r.serve(r.snap.loop.requested)
	r.expect("begun", "1", "2", "3", "ended")
}

func TestReadContinuesWithItsGaps(t *testing.T) {
	at := Begin(true)
	at.Tables["d.a"] = Progress{After: []string{"4"}, Gaps: []Gap{{Lo: []string{"1"}, Hi: []string{"2"}}}}
	r := newRig(t, at)
	r.snap.Plan(map[name]Listed{"d.a": {}})
	r.serve(r.snap.loop.initial)
	r.expect("2", "5")
}
