package snapshot

import (
	"context"
	"strings"
	"testing"
)

func TestChangeOutdatesOnlyItsLookup(t *testing.T) {
	r := newEventRig(t)
	var list []*lookup[name, name]
	r.serve(func(ctx context.Context) (err error) {
		list, err = r.snap.catalog.lookUp(ctx, rigConn{reader{r.server}}, []name{"d.a", "d.b", "d.plain"}, true)
		return err
	})
	r.snap.inFlight.raiseEpoch("d.a")
	r.snap.RenameColumns("d.b", strings.ToUpper)
	for _, l := range list {
		if got := r.snap.catalog.current(l); got != (l.id == "d.plain") {
			t.Fatalf("%s is current: %v", l.id, got)
		}
	}
}
