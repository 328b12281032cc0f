package worker

import (
	"sync"
	"time"
)

const (
	// delaysPerLease is the number of delays that a lease should outlast. An election and a new
	// session take about five round trips, and each message can be delayed.
	delaysPerLease = 10
	// A long lease has at most leaseFactorMax usual ones, and at most longLeaseMax. The tasks of a
	// dead worker must still continue within ten seconds.
	leaseFactorMax = 4
	longLeaseMax   = 6 * time.Second
	// delayMemory is the time for which a delay lengthens the lease.
	delayMemory = time.Minute
)

// delayMeter chooses the lease that the worker asks for, from the delays of its timers and of the
// leader's responses. A dead leader sends no response, so a failover lengthens no lease. It is safe
// for concurrent use.
type delayMeter struct {
	mu    sync.Mutex // guards the rest
	usual time.Duration
	// until has, for each multiple of the usual lease, the time until which it is needed.
	until [leaseFactorMax + 1]time.Time
}

func (m *delayMeter) setUsual(lease time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.usual = lease
}

// observe records a delay. It ignores a suspension that no lease would have outlasted.
func (m *delayMeter) observe(delay time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if delay > 0 && delay < m.multiple(leaseFactorMax) {
		factor := (delay * delaysPerLease).Round(m.usual) / m.usual
		m.until[min(factor, leaseFactorMax)] = time.Now().Add(delayMemory)
	}
}

// wanted returns the lease to ask for, or 0 if the usual one is enough.
func (m *delayMeter) wanted() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	for factor := leaseFactorMax; m.multiple(factor) > m.usual; factor-- {
		if time.Now().Before(m.until[factor]) {
			return m.multiple(factor)
		}
	}
	return 0
}

func (m *delayMeter) multiple(factor int) time.Duration {
	return min(time.Duration(factor)*m.usual, longLeaseMax)
}
