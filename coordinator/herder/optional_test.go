package herder

import (
	"testing"

	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/coordinator/session"
)

// The herder finds these by assertion, so the compiler would not notice a missing method.
var _ interface {
	EventLogger
	EventLister
	ChangeNoter
} = (*coordinator.Coordinator)(nil)

// firstRelease is a Cluster as a program for the first release implements it.
type firstRelease struct{ Cluster }

func (firstRelease) Events(connector string) []session.Event {
	return []session.Event{{Detail: connector}}
}

func TestClusterWithoutEventLog(t *testing.T) {
	t.Parallel()
	log := optionalCluster{firstRelease{}}.eventLog()
	if got := log.Events("shop"); len(got) != 1 || got[0].Detail != "shop" {
		t.Errorf("got the events %+v, want those of the cluster", got)
	}
	if _, leading := log.Term(); leading {
		t.Error("the herder would store events that the cluster cannot restore")
	}
}
