package pipeline

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
)

// checkEventGaps names the parts of a change at which a target of events cannot keep its place.
func (p *planner) checkEventGaps() {
	for _, m := range p.replaced().With(api.RoleTarget) {
		if m.AsTarget().Events {
			p.checkEndedSink(m)
		}
	}
	keepsPlace := func(m Member) bool { return m.AsTarget().Events && !p.isNew(m) }
	before, err := define(p.old.Spec)
	if err != nil || !slices.ContainsFunc(p.next.With(api.RoleTarget), keepsPlace) {
		return
	}
	for _, m := range p.next.With(api.RoleTarget) {
		if keepsPlace(m) && hasNewNames(p.old.statesBefore(p.old.member(m.Name)), p.next.statesBefore(m)) {
			p.add(api.SeverityWarning, m.Part, connectors.Finding{
				Code: connectors.CodeChangesMissed, Message: newStateMessage,
				Fix: "To avoid that, stop their writes, and run millrace pipeline wait before and after the change.",
			})
		}
	}
	for _, old := range before.sources {
		m := p.old.End(old.Name)
		if p.next.member(m.Name).Name == "" && m.reloads() != connectors.ReloadsNever { // a queue keeps the place
			p.checkEndedSource(before, old)
		}
	}
}

const newStateMessage = "A join, sum or function before the target begins with an empty state. For changes during " +
	"its load, a function's results can be incomplete. Those of a join or sum arrive after the load, and are " +
	"complete only if the source logs old rows."

// statesBefore returns the names of the step connectors with state that a sink's changes pass.
func (p *Pipeline) statesBefore(sink Member) (names []string) {
	for _, m := range p.With(api.RoleStep) {
		if keepsState(m.Config) && (m.Part == sink.Part || p.isShared(m)) {
			names = append(names, m.Name)
		}
	}
	return names
}

func hasNewNames(before, after []string) bool {
	return slices.ContainsFunc(after, func(name string) bool { return !slices.Contains(before, name) })
}

func (p *planner) checkEndedSink(m Member) {
	finding := connectors.Finding{
		Code: connectors.CodeChangesMissed, Message: "The target ends, and misses the changes that it has not delivered.",
		Fix: "To keep its place, change its name and its url one after the other.",
	}
	isAdded := func(m Member) bool { return m.AsTarget().Events && p.isNew(m) }
	if slices.Contains(p.targetNames(), m.Part) {
		finding.Message = "The target begins anew, and misses the changes that are still on their way to it."
		finding.Fix = ""
		if p.target(m.Part).loads() {
			finding.Message += " It gets all rows again, as a load."
		}
	} else if !slices.ContainsFunc(p.next.With(api.RoleTarget), isAdded) {
		return
	}
	p.add(api.SeverityWarning, m.Part, finding)
}

func (p *planner) checkEndedSource(before *definition, old source) {
	for _, s := range p.sources {
		isSameSystem := s.endpoint == old.endpoint && s.Path == old.Path && slices.Equal(s.servers(), old.servers())
		switch {
		case s.Name == old.Name:
			p.add(api.SeverityWarning, s.Name, connectors.Finding{
				Code: connectors.CodeChangesMissed,
				Message: "The source cannot continue at its position, and begins anew. Targets of events miss the changes " +
					"that it has not read yet.",
				Fix: "To miss none, stop the writes and run millrace pipeline wait first.",
			})
		case isSameSystem && !slices.Contains(p.sourceNames(), old.Name) && !slices.Contains(before.sourceNames(), s.Name):
			p.add(api.SeverityError, s.Name, connectors.Finding{
				Code: connectors.CodeChangesMissed,
				Message: fmt.Sprintf("The source's position is stored under its name %q. With another name, targets of "+
					"events would miss changes and get the load again.", old.Name),
				Fix: fmt.Sprintf("Write name: %s for this source.", old.Name),
			})
		}
	}
}

// checkContinuityRelease refuses an edit after which a worker of an earlier release would skip the
// changes of a kept sink, or the load of its new destination.
func (p *planner) checkContinuityRelease(isUpgraded func() bool) {
	for _, m := range p.next.With(api.RoleTarget) {
		if !m.AsTarget().Events || p.isNew(m) || m.Config[config.StreamLate] == "" {
			continue
		}
		old := p.old.member(m.Name)
		// A reload describes all tables in the new topics.
		lacksDescriptions := p.action != api.PlanReload && hasNewNames(old.inputs(), m.inputs())
		needsUpgrade := lacksDescriptions || old.Config[config.StreamLate] == "" || !p.hasLoad(m.Part)
		if needsUpgrade && !isUpgraded() {
			p.add(api.SeverityError, m.Part, connectors.Finding{
				Code: connectors.CodeChangesMissed, Fix: "Upgrade all nodes first.",
				Message: "A node runs an earlier release, on which the target would miss rows after this edit.",
			})
		}
	}
}
