package snapshot

import (
	"errors"
	"slices"
	"testing"
)

// A stream that only previews or surveys has no snapshot.
func TestNilSnapshotDoesNothing(t *testing.T) {
	var n *Snapshot[name, place, name]
	n.Touch("d.a", 0, nil, nil)
	n.Told("d.a")
	n.Altered("d.a")
	n.Truncated("d.a", true)
	n.Report(nil)
	_, err := n.Finish(t.Context(), nil)
	if err := errors.Join(err, n.Emit(t.Context()), n.HoldFor(t.Context(), 0)); err != nil {
		t.Fatal(err)
	}
	answers := []bool{
		n.Dropping("d.a"), n.Reading("d.a"), n.Withholds("d.a"), n.Postpone("d.a"), n.Waits(), n.Announces(),
		n.MarksOmissions(), n.MarkCascades(nil) != nil, n.Describe().Active,
	}
	if slices.Contains(answers, true) {
		t.Fatalf("got %v", answers)
	}
}
