package node

import (
	"log/slog"
	"os"
	"runtime/debug"

	"github.com/millrace/millrace/internal/host/cgroup"
)

// heapShare is how much of the memory that the node may have its heap may take, in percent, before it is collected all
// the time rather than grow. The rest is for what Go does not count.
const heapShare = 90

// limitMemory has the node keep to the memory of its container or service. Without it the heap grows by a share of
// what is alive: one large row could end a process that had room for it. GOMEMLIMIT says otherwise.
func limitMemory(log *slog.Logger) {
	m := cgroup.Own()
	if m == nil || os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	soft := m.Limit() / 100 * heapShare
	debug.SetMemoryLimit(soft)
	log.Debug("limited the heap to the control group's memory", "limit", m.Limit(), "soft", soft)
}
