package pipeline

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/pipeline/remask"
)

// The sources check protect behind their steps (I11). This file reads the setting, and refuses the
// definitions under which no row could pass, or a value could leave in another way.

// protected is an entry of protect.
type protected struct {
	// tables is a pattern. path leads to a member of the column's JSON, and is empty for the whole value.
	tables, column string
	path           []string
}

// parseProtected reads TABLE.COLUMN, or TABLE.COLUMN/MEMBER/….
func parseProtected(entry string) protected {
	var p protected
	p.tables, p.column = remask.SplitProtected(entry)
	if _, path, hasPath := strings.Cut(entry, "/"); hasPath {
		p.path = strings.Split(path, "/")
	}
	return p
}

func checkProtected(path, entry string) error {
	p := parseProtected(entry)
	if p.tables == "" || p.column == "" || strings.Contains(p.column, "*") || slices.Contains(p.path, "") {
		return invalid(path, "write one column in each entry, as TABLE.COLUMN, or TABLE.COLUMN/MEMBER for a member "+
			"of a document. Only TABLE can have *")
	}
	if err := checkText(path, entry); err != nil {
		return err
	}
	return checkPattern(path, p.tables)
}

// encodeProtections returns the value of config.StreamProtect.
func encodeProtections(entries []string) string {
	var list []contracts.Protection
	for _, entry := range entries {
		p := parseProtected(entry)
		list = append(list, contracts.Protection{
			Tables: anyOf(p.tables), Column: p.column, Path: p.path, Optional: strings.Contains(p.tables, "*"),
		})
	}
	text, _ := json.Marshal(list) // it has only text and flags
	return string(text)
}

// ProtectedColumns returns the columns of a schema.table that protect names.
func ProtectedColumns(spec api.PipelineSpec, table string) (columns []contracts.Watch) {
	for _, entry := range spec.Protect {
		if p := parseProtected(entry); matcher(p.tables)(table) {
			columns = append(columns, contracts.Watch{Column: p.column, Path: p.path})
		}
	}
	return columns
}

// checkProtection reports the entries that match nothing, or that no step inside the source masks.
func (p *planner) checkProtection() {
	for _, entry := range p.spec.Protect {
		p.checkProtectedColumn(entry)
	}
	for _, m := range p.next.With(api.RoleSource) {
		keepsInput := m.Config[config.DeadTopic] != "" || strings.EqualFold(m.Config[config.ErrorsTolerance], "all")
		if keepsInput && len(p.spec.Protect) > 0 {
			p.add(api.SeverityError, m.Part, connectors.Finding{
				Code:    connectors.CodeUnmaskedInKafka,
				Message: "With errors.tolerance, the source would report failed rows with their protected values.",
				Fix:     "Remove errors.tolerance and the dead letter queue from its config, and give steps on_error: park.",
			})
		}
	}
}

func (p *planner) checkProtectedColumn(entry string) {
	own := parseProtected(entry)
	name := own.tables + "." + own.column
	l := hidingList{part: "pipeline", subject: "protect names", names: []string{name}}
	if slices.Contains(p.old.Spec.Protect, entry) {
		l.stored = l.names
	}
	var unmasked []string
	for i, t := range p.out.Tables {
		if p.surveyed[i].Unsampled {
			l.unlisted = "the source has no record yet"
		}
		for _, c := range p.surveyed[i].Table.Columns {
			l.existing = append(l.existing, p.surveyed[i].Table.Name+"."+c.Name)
			if c.Name != own.column || !matcher(own.tables)(t.Table) {
				continue
			}
			l.existing = append(l.existing, name)
			if !p.mayMaskInSource(t, c.Name) {
				unmasked = append(unmasked, t.Table)
			}
		}
	}
	p.checkHiding(l)
	if len(unmasked) == 0 {
		return
	}
	p.add(api.SeverityError, "pipeline", connectors.Finding{
		Code: connectors.CodeUnmaskedInKafka,
		Message: fmt.Sprintf("protect names %s, but no step inside the source masks it in %s.",
			entry, enumerate(unmasked)),
		Fix: fmt.Sprintf(`Mask it in the pipeline's first steps, before any join, sum or second function: `+
			`{mapping: 'row.change(%q, "***")', tables: [%s]}`, own.column, own.tables),
	})
}

// mayMaskInSource reports whether a step inside a table's source may change or remove a column.
func (p *planner) mayMaskInSource(t api.PlannedTable, column string) bool {
	source := p.next.End(t.Source)
	return slices.ContainsFunc(p.next.Route(t.Source, ""), func(step Step) bool {
		if source.Config[transformsKey+"."+step.alias+".type"] == "" || !step.Applies(t.Table) {
			return false
		}
		needs, isMapping := step.mappingNeeds()
		return !isMapping || needs.Projects || needs.ReadsAll || slices.Contains(needs.Masks, column) ||
			slices.Contains(needs.Names, column) && needs.Hides
	})
}
