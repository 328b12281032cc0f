package snapshot

import (
	"testing"

	"github.com/millrace/millrace/connectors"
)

func TestNarrowRequestKeepsReloadForAllSinks(t *testing.T) {
	n := newEventRig(t).snap
	n.requests.Ask("d.b", "")
	for id, want := range map[name]string{"d.a": "new", "d.b": "", "d.plain": ""} {
		n.requests.askFor(id, connectors.ReloadRequest{For: "new"}, causeRequested)
		if got := n.loads.request(id).For; got != want {
			t.Fatalf("%s is read for %q, want %q", id, got, want)
		}
	}
}
