package control

import "time"

// NextID returns the ID of a new order or request. It is above the last known one, and at least the
// time in microseconds. So a cluster that has forgotten IDs, as after the restore of a backup, does
// not use them again.
func NextID(last uint64, now time.Time) uint64 {
	return max(last+1, uint64(max(0, now.UnixMicro())))
}
