package sink

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

const (
	// loadAckEvery is how old the group's offsets may be during a load.
	loadAckEvery = 100 * time.Millisecond
	// loadAckTime is how long after the last loaded row that still applies.
	loadAckTime = 2 * time.Second
)

// loadAcks makes a sink store its offsets early during a load. The source paces the load by these
// offsets, so a late commit would leave the target idle.
type loadAcks struct{ loadedAt time.Time }

// observe notes an input before the target gets it.
func (a *loadAcks) observe(in *input) {
	isLoaded := func(m kafka.Fetched) bool { return tableevent.Has(m.Headers, tableevent.SnapshotHeader) }
	if slices.ContainsFunc(in.msgs, isLoaded) {
		a.loadedAt = time.Now()
	}
}

// after returns how old the group's offsets may be after an input, if a load is running.
func (a *loadAcks) after(in *input, lastCommit time.Time) (age time.Duration, isLoading bool) {
	if a.loadedAt.After(lastCommit) && !in.hasBacklog() {
		return 0, true
	}
	return loadAckEvery, time.Since(a.loadedAt) < loadAckTime
}
