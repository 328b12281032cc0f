package backlog

import "time"

// WaitSignal is the signal with a Wait, which the leader sends to a source.
const WaitSignal = "backlog.wait"

const (
	// WaitTime is how long a Wait lasts unless the leader repeats it. So no source waits for ever
	// for a leader that has forgotten it.
	WaitTime = time.Minute
	// LoadGrace is how long a source continues after a sign of a load, if its Wait allows loads.
	LoadGrace = 10 * time.Second
)

// Wait makes a source take no further changes. The zero Wait ends an earlier one.
type Wait struct {
	// Code, Message and Fix describe the cause for the status.
	Code    string `json:"code,omitempty"`
	Message string `json:"message,omitempty"`
	Fix     string `json:"fix,omitempty"`
	// AllowsLoads means that a suspended table keeps the records. Its reload may be the remedy, and
	// passes through the source.
	AllowsLoads bool `json:"allows_loads,omitempty"`
}

// Applies reports whether the source must wait, given the times since it got the Wait, and since
// the last sign of a load.
func (w Wait) Applies(sinceSignal, sinceLoad time.Duration) bool {
	return w.Message != "" && sinceSignal < WaitTime && (!w.AllowsLoads || sinceLoad >= LoadGrace)
}

// IsFull reports whether a source must wait for a backlog of some bytes. A source that waits
// continues only below nine tenths of the limit, so that it does not stop again at once.
func IsFull(bytes, limit int64, waits bool) bool {
	return bytes >= limit || waits && bytes > limit-limit/10
}
