package planning

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/value"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// checkTypeMatches reports the entries of types that match no column.
func (p *planRun) checkTypeMatches(t definition.Target) {
	indexes := p.tablesFor(t)
	for _, r := range definition.TypeRules(t.Types) {
		selected := definition.Matcher(r.Tables)
		column, sourceType := regexp.MustCompile("^"+r.Column+"$"), regexp.MustCompile("^"+r.SourceType+"$")
		matches := func(c record.Column) bool { return column.MatchString(c.Name) && sourceType.MatchString(c.Type) }
		if !slices.ContainsFunc(indexes, func(i int) bool {
			return selected(p.out.Tables[i].Table) && slices.ContainsFunc(p.surveyed[i].Table.Columns, matches)
		}) {
			fix := "Write table.column, where * matches any text, or a source's type without its schema. " +
				"A plan with --columns lists both."
			if strings.EqualFold(r.Key, "text") && len(p.Next.RecordSources()) > 0 {
				fix = "Write " + definition.RecordText + " for the text of files and messages."
			}
			p.add(api.SeverityWarning, t.Name, connectors.Finding{
				Code: connectors.CodeNoMatch, Message: fmt.Sprintf("No copied column matches %q in types.", r.Key),
				Fix: fix,
			})
		}
	}
}

// typePlanner checks expressions against the types of the sources' columns.
type typePlanner struct {
	plan *planRun
	// rows has the columns of each table before the expression.
	rows [][]mapping.Column
}

// checkMapping refuses a new mapping that cannot give the source's answer.
func (c typePlanner) checkMapping(step definition.Step, m *mapping.Mapping) {
	c.checkTypes(step.Label, c.plan.isNewStep(step), c.plan.tablesThrough(step), func(t *value.Table) []mapping.Mismatch {
		mismatches, _ := m.Check(t)
		return mismatches
	})
}

// checkTypes runs both checks of an expression that needs only the types of a table.
func (c typePlanner) checkTypes(part string, isNew bool, tables []int, find func(*value.Table) []mapping.Mismatch) {
	c.check(part, isNew, tables, func(table int) []mapping.Mismatch { return find(c.plan.typesOf(table, c.rows[table])) })
	c.checkLostRules(part, isNew, tables, find)
}

func (p *planRun) isNewStep(step definition.Step) bool {
	return !slices.ContainsFunc(definition.EveryStep(p.Old.Spec), func(old definition.Step) bool {
		return revision.SameEffect(old, step)
	})
}

// isEditedTarget reports whether the stored pipeline lacks a target, or has other expressions in it.
func (p *planRun) isEditedTarget(t definition.Target) bool {
	return !slices.ContainsFunc(p.Old.Spec.Targets, func(old api.PipelineTarget) bool {
		return old.When == t.When && old.URL == t.URL && maps.Equal(old.Config, t.Config)
	})
}

// checkCondition is checkMapping for a target's when.
func (c typePlanner) checkCondition(t definition.Target) {
	when, err := mapping.CompileWhen(t.When)
	if err != nil { // the definition has refused it
		return
	}
	c.checkTypes(t.Name, c.plan.isEditedTarget(t), c.plan.tablesFor(t), when.Check)
}

// checkTemplate is checkMapping for a target's template.
func (c typePlanner) checkTemplate(t definition.Target, x connectors.Template) {
	c.check(t.Name, c.plan.isEditedTarget(t), c.plan.tablesFor(t), func(table int) (found []mapping.Mismatch) {
		for _, cause := range x.Mismatches(c.plan.tableOf(table, c.rows[table])) {
			found = append(found, mapping.Mismatch{Cause: cause})
		}
		return found
	})
}

// check reports the mismatches of an expression in some tables. It only warns of one that the
// pipeline has already, so that other edits remain possible; its rows wait with the same cause.
func (c typePlanner) check(part string, isNew bool, tables []int, find func(table int) []mapping.Mismatch) {
	p := c.plan
	type finding struct{ cause, severity string }
	var order []finding
	affected := map[finding][]string{}
	for _, i := range tables {
		if c.rows[i] == nil || !p.hasFixedTypes(i) {
			continue
		}
		// Later records can widen an inferred type, and their source checks comparisons itself.
		isInferred := p.sourceOf(i).AsSource().Records
		for _, m := range find(i) {
			f := finding{m.Cause, api.SeverityWarning}
			if isNew && !isInferred {
				f.severity = api.SeverityError
			}
			if isInferred && m.Compares {
				continue
			}
			if affected[f] == nil {
				order = append(order, f)
			}
			affected[f] = append(affected[f], p.out.Tables[i].Table)
		}
	}
	for _, f := range order {
		p.add(f.severity, part, connectors.Finding{
			Code: connectors.CodeStepFails, Fix: "Correct the expression.",
			Message: fmt.Sprintf("The expression does not fit %s: %s.", definition.Enumerate(affected[f]), f.cause),
		})
	}
}

func (p *planRun) sourceOf(table int) stored.Member { return p.Next.End(p.out.Tables[table].Source) }

// hasFixedTypes reports whether the steps get a table with the types that the plan knows. The fields
// of documents vary, and a transform or another format can change any type.
func (p *planRun) hasFixedTypes(table int) bool {
	surveyed := p.surveyed[table]
	hasDialect := surveyed.Table.Dialect != "" || surveyed.Definition != nil && surveyed.Definition.Dialect != ""
	isRetyped := slices.ContainsFunc(p.Sources, func(s definition.Source) bool { return mayRetype(s.Config) }) ||
		slices.ContainsFunc(p.Targets, func(t definition.Target) bool { return t.Config[definition.TransformsKey] != "" })
	return (hasDialect || p.sourceOf(table).AsSource().Records) && !isRetyped
}

// mayRetype reports whether a source's config can give steps other types than the tables have.
func mayRetype(c map[string]string) bool {
	return c[definition.TransformsKey] != "" || c[config.ValueConverter] != ""
}
