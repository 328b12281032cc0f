package snapshot

import "testing"

func TestConditionDoesNotNarrowNeededRead(t *testing.T) {
	r := newEventRig(t)
	r.snap.Reread("d.b", "has changed")
	r.must(r.snap.signals.take("execute-snapshot", `{"data-collections":["d.*"],"additional-condition":"id>1"}`))
	for id, hasCondition := range map[name]bool{"d.a": true, "d.b": false, "d.plain": false} {
		if where := r.snap.loads.request(id).Where; (where != "") != hasCondition {
			t.Fatalf("%s is read with the condition %q", id, where)
		}
	}
}
