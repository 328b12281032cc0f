package pipeline

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
)

// absentTable is a pattern that selects no table.
const absentTable = "millrace_absent_table"

// listChoosableTables adds the tables of a source that has failed its check only because of some
// tables, while the spec has no selection yet. The console then lets the user leave those tables out.
func (s *Service) listChoosableTables(ctx context.Context, p *planner, m Member) {
	if len(p.spec.Tables)+len(p.spec.Exclude) > 0 || m.AsSource().Records {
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
