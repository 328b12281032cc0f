package node

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/millrace/millrace/internal/host/cgroup"
	"github.com/millrace/millrace/internal/network/backoff"
)

const (
	// quietGrowth is the growth of the heap between two collections, in percent of its live part.
	// Half of Go's default saves resident memory, and costs a quiet node little.
	quietGrowth = 50
	// A node that allocates busyBytesPerSecond lets its heap grow by busyHeadroom bytes, up to
	// busyGrowthMax percent. Otherwise a load spends a fifth of its processor time on collections.
	busyBytesPerSecond = 64 << 20
	busyHeadroom       = 128 << 20
	busyGrowthMax      = 150
	// roomyBytes is the least memory limit under which a node uses the headroom.
	roomyBytes = 1 << 30
)

// heapGrowth returns the value of GOGC for a live heap and a rate of allocation.
func heapGrowth(liveBytes uint64, bytesPerSecond float64) int {
	if bytesPerSecond < busyBytesPerSecond {
		return quietGrowth
	}
	return int(min(max(100*busyHeadroom/max(liveBytes, 1), quietGrowth), busyGrowthMax))
}

// tuneCollector adapts the garbage collector to the node's work until ctx ends, unless GOGC is set.
func tuneCollector(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	growth := quietGrowth
	debug.SetGCPercent(growth)
	if m := cgroup.Own(); m != nil && m.Limit() < roomyBytes {
		return
	}
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	live, allocated := &samples[0].Value, &samples[1].Value
	metrics.Read(samples)
	for {
		began, before := time.Now(), allocated.Uint64()
		if backoff.Sleep(ctx, time.Second) != nil {
			return
		}
		metrics.Read(samples)
		rate := float64(allocated.Uint64()-before) / time.Since(began).Seconds()
		if wanted := heapGrowth(live.Uint64(), rate); wanted != growth {
			growth = wanted
			debug.SetGCPercent(growth)
		}
	}
}
