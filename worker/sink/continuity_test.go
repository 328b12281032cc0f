package sink

import "testing"

// A target that was added without loads has seen no description of its tables.
func TestAddedLoadsKeepChanges(t *testing.T) {
	r := newEventRig(t)
	r.start()
	r.sendGroup("a", "x1")
	r.has("a", "a:x1")
	r.stop()
	r.sendGroup("a", "x2")
	r.sendGroup("b", "y1")
	r.deps.Settings.Late = true
	r.start()
	r.has("ab", "a:x1 a:x2 b:y1")
}
