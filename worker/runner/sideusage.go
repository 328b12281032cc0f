package runner

import (
	"sync"

	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// SideUsage meters the shadows and canaries of a task. Their calls count in the task's report,
// but not in Progress.Usage, with which a canary is compared. It is safe for concurrent use.
type SideUsage struct {
	shadow Usage

	mu     sync.Mutex // guards canary and ended
	canary *Usage
	// ended sums the earlier canaries.
	ended clusterv1.FunctionUsage
}

// Shadow returns the meter of all shadows.
func (s *SideUsage) Shadow() *Usage {
	s.shadow.Is("shadow", "") // a usage without a name has no message
	return &s.shadow
}

// NewCanary returns the meter of a canary that replaces the previous one.
func (s *SideUsage) NewCanary() *Usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.canary != nil {
		addCalls(&s.ended, s.canary.Message())
	}
	s.canary = &Usage{}
	return s.canary
}

func (s *SideUsage) addTo(total *clusterv1.FunctionUsage) {
	if total == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	addCalls(total, s.shadow.Message())
	addCalls(total, &s.ended)
	if s.canary != nil {
		addCalls(total, s.canary.Message())
	}
}

// addCalls adds the calls and their cost. Errors stay out, because those of a version on trial
// must not raise the alerts of the current one.
func addCalls(total, more *clusterv1.FunctionUsage) {
	total.Invocations += more.GetInvocations()
	total.RecordsIn += more.GetRecordsIn()
	total.RecordsOut += more.GetRecordsOut()
	total.BytesIn += more.GetBytesIn()
	total.BytesOut += more.GetBytesOut()
	total.BusySeconds += more.GetBusySeconds()
	total.GigabyteSeconds += more.GetGigabyteSeconds()
	total.CpuSeconds += more.GetCpuSeconds()
}
