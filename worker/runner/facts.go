package runner

import (
	"strings"

	"github.com/millrace/millrace/connectors"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// Streams replaces the states and markers of a sink's tables. The caller has set the findings that
// precede the markers, and must not change s afterwards.
func (p *Progress) Streams(s *clusterv1.StreamProgress) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.streams = s
}

// HasTables reports whether an attempt of the task has reported tables.
func (p *Progress) HasTables() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.streams.GetTables()) > 0
}

func (p *Progress) setGap(g connectors.Gap) {
	var gap *clusterv1.Gap
	if g.ID != "" {
		gap = &clusterv1.Gap{Id: g.ID, LostLog: g.LostLog}
		if g.For != "" {
			gap.Sinks = strings.Split(valid(g.For), ",")
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gap = gap
}

func (p *Progress) setMissedDeletes(byTable map[string]int64) {
	missed := make(map[string]int64, len(byTable))
	for table, number := range byTable {
		missed[valid(table)] = number
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.missedDeletes = missed
}
