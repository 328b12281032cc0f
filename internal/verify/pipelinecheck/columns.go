package pipelinecheck

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/derive"
)

// columnPlan says which columns of a table a comparison leaves out.
type columnPlan struct {
	skip func(column string) bool
	// doubt names a step that may change the table in unknown ways. Then a difference proves nothing.
	doubt  string
	limits derive.Limits
	// drops has the kinds of changes whose lack is no difference, because a skipped function drops some.
	drops change.Effect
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

// planColumns plans the copy of a pair's table, or of a table that a step makes of its rows.
func (s *session) planColumns(ctx context.Context, p *pair, table string) columnPlan {
	limits, declared := p.route.Examine(ctx, p.id.table), exceptions(s.except, table)
	plan := columnPlan{limits: limits, skip: func(column string) bool {
		return declared(column) || slices.Contains(limits.Unchecked, column)
	}}
	// Transforms in a config override do not run in the comparison.
	for _, source := range s.pipeline.Spec.Sources {
		if source.Config["transforms"] != "" {
			plan.doubt = "the config of a source has transforms"
		}
	}
	for _, target := range s.pipeline.Spec.Targets {
		if target.Config["transforms"] != "" && cmp.Or(target.Name, api.RoleTarget) == p.sink.Part {
			plan.doubt = "the config of the target has transforms"
		}
	}
	plan.doubt = cmp.Or(limits.Doubt, plan.doubt)
	if plan.doubt == "" && limits.Function != "" {
		plan.doubt = s.doubtEffect(p, table, limits)
	}
	if plan.doubt == "" {
		plan.drops = limits.Effect
	}
	return plan
}

// doubtEffect says why the known effect of a skipped function does not explain all that the copy may
// lack, or returns "". A repair of a row on which the function has failed would only fail again.
func (s *session) doubtEffect(p *pair, table string, limits derive.Limits) string {
	tolerates := func(m stored.Member) bool { return strings.EqualFold(m.Config[config.ErrorsTolerance], "all") }
	switch state, _ := s.control(p.id); {
	case table != p.id.table: // the effect on a created table is noted under its own name
		return limits.Function + " is not deterministic"
	case state.LacksChange:
		return limits.Function + " is not deterministic, and a user has skipped or accepted a change"
	case slices.ContainsFunc(s.pipeline.Path(p.source.Part, p.sink.Part), tolerates):
		return limits.Function + " is not deterministic, and its errors are tolerated"
	case s.strict && limits.Effect.Drops(), len(p.Key()) == 0 && limits.Effect.DropsUpdates:
		return limits.Function + " is not deterministic, and drops changes"
	}
	return ""
}

// unchecked returns the columns of a table and its copy that a report does not cover. It leaves out
// the bookkeeping of the connectors.
func (p *pair) unchecked(r *verify.Report) []string {
	names := slices.DeleteFunc(slices.Clone(r.NotCompared), func(name string) bool {
		documentID := name == "_id" && p.To.Copies.Schemaless
		return strings.HasPrefix(name, "_millrace_") || p.Added(name) || name == p.To.Copies.Shard || documentID
	})
	slices.Sort(names)
	return slices.Compact(names)
}
