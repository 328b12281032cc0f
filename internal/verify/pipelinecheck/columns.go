package pipelinecheck

import (
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/transform/mapping"
)

// columnPlan says which columns of a table a comparison leaves out.
type columnPlan struct {
	skip     func(column string) bool
	excluded []string
	// opaque is set if a step may change the table in unknown ways. Then a difference proves nothing.
	opaque bool
}

// exceptions returns a test of whether a pattern of except matches a column of the table schema.name.
func exceptions(patterns []string, table string) func(column string) bool {
	quoted := make([]string, len(patterns))
	for i, p := range patterns {
		quoted[i] = strings.ReplaceAll(regexp.QuoteMeta(strings.ToValidUTF8(p, "")), `\*`, `[^.]*`)
	}
	all := regexp.MustCompile(`(?:^|\.)(?:` + strings.Join(quoted, "|") + `)$`)
	return func(column string) bool { return len(patterns) > 0 && all.MatchString(table+"."+column) }
}

// omits reports whether the user has excluded a whole table, with table.*.
func (s *session) omits(table string) bool { return exceptions(s.except, table)("") }

func (s *session) planColumns(p *pair) (plan columnPlan) {
	var mapped []string
	for _, step := range s.pipeline.StepsOf(p.id.table) {
		columns, known := mapping.ChangedColumns(step.Mapping)
		mapped, plan.opaque = append(mapped, columns...), plan.opaque || !known
	}
	// Transforms in a config override are not analysed.
	for _, source := range s.pipeline.Spec.Sources {
		plan.opaque = plan.opaque || source.Config["transforms"] != ""
	}
	for _, target := range s.pipeline.Spec.Targets {
		plan.opaque = plan.opaque || target.Config["transforms"] != ""
	}
	declared := exceptions(s.except, p.id.table)
	plan.skip = func(column string) bool {
		return declared(column) || slices.Contains(mapped, column) || !p.Copied(column)
	}
	for _, c := range p.Table.Table.Columns {
		if plan.skip(c.Name) && !p.Added(c.Name) {
			plan.excluded = append(plan.excluded, c.Name)
		}
	}
	// A user who lists a table's changed columns says that the others stay.
	plan.opaque = plan.opaque && !slices.ContainsFunc(plan.excluded, declared)
	return plan
}
