package planning

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// checkUnloggedChanges refuses a table whose changes can never reach a target of events. If the
// target has the table already, it only warns, so that other edits stay possible.
func (p *planRun) checkUnloggedChanges() {
	for _, t := range p.Targets {
		if !t.Endpoint.Target.Events || !slices.Contains(t.WantedOrigins(), tableevent.OriginLog) || t.Reloads() {
			continue
		}
		for i := range p.surveyed {
			table, name := &p.surveyed[i], p.out.Tables[i].Table
			if table.Unlogged == "" || !p.Next.Delivers(t.Name, name) {
				continue
			}
			severity := api.SeverityError
			if p.Old != nil && p.Old.Delivers(t.Name, name) && definition.Selection(p.Old.Spec)(name) {
				severity = api.SeverityWarning
			}
			p.add(severity, t.Name, connectors.Finding{
				Code: connectors.CodeLogIncomplete, Table: name,
				Message: fmt.Sprintf("Table %s %s. The target would miss these changes.", name, table.Unlogged),
				Fix:     table.UnloggedFix + "; or leave the table out of the target's tables",
			})
		}
	}
}
