package planning

import (
	"fmt"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
)

// A reload replaces a pipeline's topics. A user's connector that reads one would get no more
// records, and would still be running.

const FixForReaders = "Delete it, and add its system to the pipeline's targets, by URL or by class."

// checkReaders warns of the connectors that a reload cuts off.
func (s *Planner) checkReaders(p *planRun) {
	for _, topic := range s.live.TopicsOf(p.Replaced()) {
		for _, reader := range s.cluster.Readers(topic) {
			p.add(api.SeverityWarning, "pipeline", connectors.Finding{
				Code:    connectors.CodeRecordsLost,
				Message: fmt.Sprintf("Connector %s reads topic %s, which the change replaces.", reader, topic),
				Fix:     FixForReaders,
			})
		}
	}
}
