package snapshot

import (
	"slices"
	"testing"
)

func TestProgressOutlivesRestart(t *testing.T) {
	tables := map[name]Listed{"d.a": {}, "d.b": {}, "d.plain": {Keyless: true}}
	n := newRig(t, Begin(true)).snap
	n.loads.Plan(tables)
	n.loads.advance("d.a", Progress{Done: true})
	n.loads.advance("d.b", Progress{After: []string{"7"}})

	loads := newRig(t, n.Describe()).snap.loads
	loads.Plan(tables)
	if !slices.Equal(loads.todo, []name{"d.b", "d.plain"}) || number(loads.of("d.b").After, 0) != 7 {
		t.Fatalf("continues with %v after %v", loads.todo, loads.of("d.b"))
	}
	if loads.Dropping("d.b") || !loads.Dropping("d.plain") {
		t.Fatalf("drops the changes of %v", loads.drop)
	}
}
