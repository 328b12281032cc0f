package snapshot

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/connectors"
)

func TestLogOvertakesRepair(t *testing.T) {
	r := newEventRig(t)
	c, table := r.openChunk(1, 2), &Table[name]{Description: *descriptionOf("d.a")}
	l := &lookup[name, name]{Table: table, id: "d.a", version: r.snap.Version()}
	touch(r.snap, "d.a", 1, 1)
	r.must(r.snap.repairer.emitRepair(t.Context(), l, c, &connectors.RepairRequest{}))
	r.expect("2")
	r.snap.Ask("d.a", "")
	if err := r.snap.repairer.emitRepair(t.Context(), l, c, &connectors.RepairRequest{}); !errors.Is(err, ErrOutdated) {
		t.Fatalf("a repair during a reload returns %v", err)
	}
}
