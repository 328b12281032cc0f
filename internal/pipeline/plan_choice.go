package pipeline

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// absentTable is a pattern that selects no table.
const absentTable = "millrace_absent_table"

// listChoosableTables adds the tables of a source that has failed its check only because of some
// tables, while the spec has no selection yet. The console then lets the user leave those tables out.
func (s *Service) listChoosableTables(ctx context.Context, p *planner, m Member, problems []configdef.Problem) {
	hasSelection := len(p.spec.Tables)+len(p.spec.Exclude) > 0
	if hasSelection || m.AsSource().Records || isConnectionProblem(newVocabulary(p.spec, m), problems) {
		return
	}
	withoutTables := *p.definition
	withoutTables.spec.Tables = []string{absentTable}
	members := withoutTables.expand(newLayout(s.cluster.TopicPrefix(), ""))
	at := slices.IndexFunc(members, func(other Member) bool { return other.Role == m.Role && other.Part == m.Part })
	if len(s.cluster.Check(ctx, members[at].Config)) > 0 {
		return
	}
	reported := len(p.out.Problems)
	_ = m.call(func(plugin *connectors.Plugin, resolved settings) error { return p.survey(ctx, m, plugin, resolved) })
	p.out.Problems = p.out.Problems[:reported] // the check has reported them
}

// isConnectionProblem reports whether a check has refused the URL's address or password. A second
// check would repeat the timeout, or the failed login. Problems of the user can be missing grants.
func isConnectionProblem(v *vocabulary, problems []configdef.Problem) bool {
	return slices.ContainsFunc(problems, func(problem configdef.Problem) bool {
		t := v.lookUp(problem.Key)
		return t.kind == termURL && t.detail != "user"
	})
}
