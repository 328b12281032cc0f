package planning

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/wording"
)

// absentTable is a pattern that selects no table.
const absentTable = "millrace_absent_table"

// listChoosableTables adds the tables of a source that has failed its check only because of some
// tables, while the spec has no selection yet. The console then lets the user leave those tables out.
func (s *Planner) listChoosableTables(ctx context.Context, p *planRun, m stored.Member, problems []configdef.Problem) {
	hasSelection := len(p.Spec.Tables)+len(p.Spec.Exclude) > 0
	if hasSelection || m.AsSource().Records || isConnectionProblem(wording.NewVocabulary(p.Spec, m), problems) {
		return
	}
	withoutTables := *p.Blueprint
	withoutTables.Spec.Tables = []string{absentTable}
	members := withoutTables.Expand(expansion.NewLayout(s.cluster.TopicPrefix(), ""))
	at := slices.IndexFunc(members, func(other stored.Member) bool { return other.Role == m.Role && other.Part == m.Part })
	if len(s.cluster.Check(ctx, members[at].Config)) > 0 {
		return
	}
	reported := len(p.out.Problems)
	_ = m.Call(func(plugin *connectors.Plugin, resolved definition.Settings) error {
		return p.survey(ctx, m, plugin, resolved)
	})
	p.out.Problems = p.out.Problems[:reported] // the check has reported them
}

// isConnectionProblem reports whether a check has refused the URL's address or password. A second
// check would repeat the timeout, or the failed login. Problems of the user can be missing grants.
func isConnectionProblem(v *wording.Vocabulary, problems []configdef.Problem) bool {
	return slices.ContainsFunc(problems, func(problem configdef.Problem) bool {
		t := v.LookUp(problem.Key)
		return t.Kind == wording.TermURL && t.Detail != "user"
	})
}
