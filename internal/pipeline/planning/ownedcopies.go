package planning

import (
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// ownedCopies collects the copies that belong to other pipelines or to applications, so that the plan
// has one problem for each owner instead of one for each table.
type ownedCopies struct{ refusals []ownerRefusal }

// ownerRefusal has the planned tables that a target refuses for one reason.
type ownerRefusal struct {
	target, severity string
	finding          connectors.Finding
	names            []string
}

// take keeps the findings about a copy's owner, and returns the other findings. A refusal is only a
// warning if the change leaves the copy alone.
func (o *ownedCopies) take(target, name string, isChanged bool, all []connectors.Finding) (rest []connectors.Finding) {
	severity := api.SeverityWarning
	if isChanged {
		severity = api.SeverityError
	}
	for _, f := range all {
		if f.Code != connectors.CodeTableOwned {
			rest = append(rest, f)
			continue
		}
		at := slices.IndexFunc(o.refusals, func(r ownerRefusal) bool {
			return r.target == target && r.severity == severity && r.finding == f
		})
		if at < 0 {
			at = len(o.refusals)
			o.refusals = append(o.refusals, ownerRefusal{target: target, severity: severity, finding: f})
		}
		o.refusals[at].names = append(o.refusals[at].names, name)
	}
	return rest
}

// report adds the collected refusals to a plan.
func (o *ownedCopies) report(p *planRun) {
	for _, r := range o.refusals {
		r.finding.Message += ": " + definition.Enumerate(r.names) + "."
		p.add(r.severity, r.target, r.finding)
	}
}
