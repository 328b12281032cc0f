package runner

import clusterv1 "github.com/millrace/millrace/proto/cluster/v1"

// Activity is a comparable summary of a task's progress, and far cheaper than Progress.Message. It
// changes when records flow, a table changes its state, or a problem begins or ends.
type Activity struct {
	in, out  uint64
	lag      int64
	findings int
	hasGap   bool
	streams  *clusterv1.StreamProgress
}

// Activity returns the present summary.
func (p *Progress) Activity() Activity {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := Activity{in: p.in.Load(), out: p.out.Load(), lag: p.lag.Load(), hasGap: p.gap != nil, streams: p.streams}
	for _, findings := range p.findings {
		a.findings += len(findings)
	}
	return a
}
