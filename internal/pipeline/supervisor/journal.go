package supervisor

import (
	"time"

	"github.com/millrace/millrace/internal/pipeline/control"
)

// storePatience is how long an order waits to become durable. It is then carried out anyway, so that
// copies also heal on a Kafka that refuses the leader's topic. A later leader finds the cause again.
const storePatience = 15 * time.Second

// States passes the states of a pipeline's copies to later leaders. No method may block.
type States interface {
	// Put stores a state soon, or deletes it if its phase is control.Gone.
	Put(id control.ID, c control.Copy)
	// IsStored reports whether the last Put of a copy is durable.
	IsStored(id control.ID) bool
}

// journal writes transitions to the States.
type journal struct {
	states States
	// changed has the time of each copy's last transition.
	changed map[control.ID]time.Time
}

func (j *journal) write(t control.Transition) {
	j.states.Put(t.ID, t.After)
	j.changed[t.ID] = time.Now()
	if t.After.Phase == control.Gone {
		delete(j.changed, t.ID)
	}
}

func (j *journal) isStored(id control.ID) bool {
	return time.Since(j.changed[id]) >= storePatience || j.states.IsStored(id)
}
