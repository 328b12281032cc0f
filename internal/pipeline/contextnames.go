package pipeline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
)

// contextShape describes the members of a source's contexts.
type contextShape struct {
	// columns is nil if a context can have any members, as messages and documents can.
	columns []string
	// excluded has the members that the source leaves out. Their case does not matter.
	excluded []string
}

// mayHave reports whether a reader can find a member.
func (s contextShape) mayHave(member string) bool {
	if member == connectors.ContextIncompleteMember {
		return true
	}
	return !containsFold(s.excluded, member) && (s.columns == nil || slices.Contains(s.columns, member))
}

func containsFold(names []string, name string) bool {
	return slices.ContainsFunc(names, func(other string) bool { return strings.EqualFold(name, other) })
}

// checkContextExclude refuses a name that excludes nothing, because the intended value would stay visible.
func (p *planner) checkContextExclude(s source, shape contextShape) {
	for _, name := range s.Context.Exclude {
		switch {
		case shape.columns != nil && !containsFold(shape.columns, name):
			p.add(api.SeverityError, s.Name, connectors.Finding{
				Code:    connectors.CodeNoMatch,
				Message: fmt.Sprintf("context.exclude names %q, which is no column of table %s.", name, s.contextTable()),
				Fix:     "Correct or remove the name. The columns are " + enumerate(shape.columns) + ".",
			})
		case shape.columns == nil && strings.Contains(name, "."):
			p.add(api.SeverityWarning, s.Name, connectors.Finding{
				Code:    connectors.CodeNoMatch,
				Message: fmt.Sprintf("context.exclude takes %q as one name, and leaves nested members visible.", name),
				Fix:     "To hide a nested member, exclude the top-level member that contains it.",
			})
		}
	}
}

// checkContextReads refuses a reader of members that no source provides. reader begins a sentence.
func (p *planner) checkContextReads(part, reader string, members []string) {
	if !slices.ContainsFunc(p.sources, func(s source) bool { return s.Context != nil }) {
		p.add(api.SeverityError, part, connectors.Finding{
			Code: connectors.CodeNoContext, Message: reader + " reads context, but no source has one.",
			Fix: "Give the source context: {table: NAME}, or in PostgreSQL context: {prefix: TEXT}.",
		})
		return
	}
	for _, member := range members {
		if !slices.ContainsFunc(p.contexts, func(s contextShape) bool { return s.mayHave(member) }) {
			p.add(api.SeverityError, part, connectors.Finding{
				Code: connectors.CodeNoMatch,
				Message: fmt.Sprintf("%s reads context.%s, which is always null: the context table lacks that column, "+
					"or context.exclude or a mask leaves it out.", reader, member),
				Fix: "Name a member that the context has. The case of names matters.",
			})
		}
	}
}
