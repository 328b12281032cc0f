package planning

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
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

// checkContextExclude checks the names in context.exclude. columns are those of the context table.
func checkContextExclude(p *planRun, s definition.Source, shape contextShape, columns []string) {
	l := hidingList{
		part: s.Name, subject: "context.exclude names", existing: columns, matcher: matchesFold,
		absence: "table " + s.ContextTable() + " has no such column",
		advice:  "Correct or remove the name. The columns are " + definition.Enumerate(columns) + ".",
	}
	if stored := p.storedSource(s.Name).Context; stored != nil && stored.Table == s.Context.Table {
		l.stored = stored.Exclude
	}
	if shape.columns == nil {
		l.unlisted = "messages and documents have no fixed members"
	}
	for _, name := range s.Context.Exclude {
		if shape.columns != nil || !strings.Contains(name, ".") {
			l.names = append(l.names, name)
			continue
		}
		p.add(api.SeverityWarning, s.Name, connectors.Finding{
			Code:    connectors.CodeNoMatch,
			Message: fmt.Sprintf("context.exclude takes %q as one name, and leaves nested members visible.", name),
			Fix:     "To hide a nested member, exclude the top-level member that contains it.",
		})
	}
	p.checkHiding(l)
}

// checkReads refuses a reader of members that no source provides. reader begins a sentence.
func (c *contextCheck) checkReads(p *planRun, part, reader string, members []string) {
	if !slices.ContainsFunc(p.Sources, func(s definition.Source) bool { return s.Context != nil }) {
		p.add(api.SeverityError, part, connectors.Finding{
			Code: connectors.CodeNoContext, Message: reader + " reads context, but no source has one.",
			Fix: "Give the source context: {table: NAME}, or in PostgreSQL context: {prefix: TEXT}.",
		})
		return
	}
	for _, member := range members {
		if !slices.ContainsFunc(c.shapes, func(s contextShape) bool { return s.mayHave(member) }) {
			p.add(api.SeverityError, part, connectors.Finding{
				Code: connectors.CodeNoMatch,
				Message: fmt.Sprintf("%s reads context.%s, which is always null: the context table lacks that column, "+
					"or context.exclude or a mask leaves it out.", reader, member),
				Fix: "Name a member that the context has. The case of names matters.",
			})
		}
	}
}
