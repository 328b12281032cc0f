package status

import (
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// readsFiles reports whether a source reads files, of which nobody expects transactions.
func readsFiles(m stored.Member) bool {
	return slices.ContainsFunc(m.Endpoint().Schemes, func(s connectors.Scheme) bool { return s.Local })
}

// HasFailed reports whether a task of a member has failed.
func (o Observation) HasFailed(m stored.Member) bool {
	return slices.ContainsFunc(o.Reports[m.Name].Tasks, func(t api.TaskProgress) bool { return t.State == "FAILED" })
}

// IsIdle reports whether the steps and the sink of a source or target run, and have read their
// topics.
func (o Observation) IsIdle(part string) bool {
	lags := func(t api.TaskProgress) bool { return t.LagRecords != 0 }
	return !slices.ContainsFunc(stored.MembersOf(o.Members, part), func(m stored.Member) bool {
		return m.Role != api.RoleSource && (!o.Runs(m) || slices.ContainsFunc(o.Reports[m.Name].Tasks, lags))
	})
}
