package dispatch

// Limit names the reason why changes wait. Nodes of other versions and clients read its values.
type Limit string

// The dispatcher finds these limits.
const (
	// LimitNone means that no change waits.
	LimitNone Limit = ""
	// LimitOrder means that the waiting changes must follow earlier changes of their keys.
	LimitOrder Limit = "order"
	// LimitService means that the called service has asked for retries.
	LimitService Limit = "service"
	// LimitCalls is the user's cap on the calls in flight.
	LimitCalls Limit = "calls"
	// LimitRate is the user's cap on the calls per second.
	LimitRate Limit = "rate"
)

// The owner of a function's instances finds these limits.
const (
	// LimitInstances is the function's largest number of instances.
	LimitInstances Limit = "instances"
	// LimitWorkers means that no worker has room for another instance.
	LimitWorkers Limit = "workers"
	// LimitState means that the function keeps state, and therefore has one instance.
	LimitState Limit = "state"
)
