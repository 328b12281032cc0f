package planning

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/incidents"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// continuityCheck finds the changes that a target of events would miss through an edit.
type continuityCheck struct{ *planRun }

// checkEventGaps names the parts of a change at which a target of events cannot keep its place.
func (p continuityCheck) checkEventGaps() {
	for _, m := range p.Replaced().With(api.RoleTarget) {
		if m.AsTarget().Events {
			p.checkEndedSink(m)
		}
	}
	keepsPlace := func(m stored.Member) bool { return m.AsTarget().Events && !p.IsNew(m) }
	before, err := definition.Define(p.Old.Spec)
	if err != nil || !slices.ContainsFunc(p.Next.With(api.RoleTarget), keepsPlace) {
		return
	}
	for _, m := range p.Next.With(api.RoleTarget) {
		if keepsPlace(m) && stored.HasNewNames(p.Old.StatesBefore(p.Old.Member(m.Name)), p.Next.StatesBefore(m)) {
			p.add(api.SeverityWarning, m.Part, connectors.Finding{
				Code: connectors.CodeChangesMissed, Message: incidents.NewStateMessage,
				Fix: "To avoid that, stop their writes, and run millrace pipeline wait before and after the change.",
			})
		}
	}
	for _, old := range before.Sources {
		m := p.Old.End(old.Name)
		if p.Next.Member(m.Name).Name == "" && m.Reloads() != connectors.ReloadsNever { // a queue keeps the place
			p.checkEndedSource(before, old)
		}
	}
}

func (p continuityCheck) checkEndedSink(m stored.Member) {
	finding := connectors.Finding{
		Code: connectors.CodeChangesMissed, Message: "The target ends, and misses the changes that it has not delivered.",
		Fix: "To keep its place, change its name and its url one after the other.",
	}
	isAdded := func(m stored.Member) bool { return m.AsTarget().Events && p.IsNew(m) }
	if slices.Contains(p.TargetNames(), m.Part) {
		finding.Message = "The target begins anew, and misses the changes that are still on their way to it."
		finding.Fix = ""
		if p.Target(m.Part).Loads() {
			finding.Message += " It gets all rows again, as a load."
		}
	} else if !slices.ContainsFunc(p.Next.With(api.RoleTarget), isAdded) {
		return
	}
	p.add(api.SeverityWarning, m.Part, finding)
}

func (p continuityCheck) checkEndedSource(before *definition.Definition, old definition.Source) {
	for _, s := range p.Sources {
		isSameSystem := s.Endpoint == old.Endpoint && s.Path == old.Path && slices.Equal(s.Servers(), old.Servers())
		switch {
		case s.Name == old.Name:
			p.add(api.SeverityWarning, s.Name, connectors.Finding{
				Code: connectors.CodeChangesMissed,
				Message: "The source cannot continue at its position, and begins anew. Targets of events miss the changes " +
					"that it has not read yet.",
				Fix: "To miss none, stop the writes and run millrace pipeline wait first.",
			})
		case isSameSystem && !slices.Contains(p.SourceNames(), old.Name) && !slices.Contains(before.SourceNames(), s.Name):
			p.add(api.SeverityError, s.Name, connectors.Finding{
				Code: connectors.CodeChangesMissed,
				Message: fmt.Sprintf("The source's position is stored under its name %q. With another name, targets of "+
					"events would miss changes and get the load again.", old.Name),
				Fix: fmt.Sprintf("Write name: %s for this source.", old.Name),
			})
		}
	}
}
