package kafka

import "time"

// idleWait is how long a broker holds the fetch of an idle consumer. New records end the wait at
// once. It is well below requestTimeout.
const idleWait = 5 * time.Second

// mayWaitLong reports whether a fetch for so many partitions may last idleWait. A partition cannot
// join an open fetch, for example after a change of its leader, so the fetch must have all of them.
// The caller holds mu.
func (k *Consumer) mayWaitLong(asked int) bool {
	if !k.opts.AssignsOnce || asked < len(k.parts) {
		return false
	}
	for _, p := range k.parts {
		if p.high < 0 { // the lag is unknown until the first response
			return false
		}
	}
	return true
}
