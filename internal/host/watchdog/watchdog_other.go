//go:build !linux

package watchdog

import "time"

// Watchdog does nothing on this system.
type Watchdog struct{}

// Start returns a watchdog that never fires.
func Start(int, time.Time) (*Watchdog, error) { return &Watchdog{}, nil }

// Extend does nothing.
func (*Watchdog) Extend(time.Time) {}

// Fired is always false.
func (*Watchdog) Fired() bool { return false }

// Close does nothing.
func (*Watchdog) Close() {}
