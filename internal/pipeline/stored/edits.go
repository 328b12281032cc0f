package stored

import (
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/remask"
)

// LatestEdits returns the latest of each time of some connectors.
func LatestEdits(c EditHistory, members ...Member) (latest EditTimes) {
	for _, m := range members {
		times := c.EditTimes(m.Name)
		latest.CreatedMS = max(latest.CreatedMS, times.CreatedMS)
		latest.ConfigMS = max(latest.ConfigMS, times.ConfigMS)
		latest.FunctionMS = max(latest.FunctionMS, times.FunctionMS)
	}
	return latest
}

// outdatesRecords reports whether a target must not get earlier records again after an edit, although
// its senders apply the new masks to them.
func outdatesRecords(old, next *Pipeline, senders []Member) bool {
	return slices.ContainsFunc(InputEdits(old, next), func(e InputEdit) bool {
		if !slices.ContainsFunc(senders, func(m Member) bool { return m.Name == e.Reader.Name }) {
			return false
		}
		gaps := remask.GapsOf(e.Old, e.Now)
		return gaps.Filters || gaps.Loosens || len(e.Unmaskable(old, next)) > 0
	})
}

// sourceSpec returns the definition of a source connector, or nil.
func (p *Pipeline) sourceSpec(connector string) *api.PipelineSource {
	at := slices.IndexFunc(p.With(api.RoleSource), func(m Member) bool { return m.Name == connector })
	if at < 0 || at >= len(p.Spec.Sources) {
		return nil
	}
	return &p.Spec.Sources[at]
}

// filterLists returns the keys such as schema.exclude.list. They hide data, but change no row.
func filterLists(c definition.Settings) definition.Settings {
	c = maps.Clone(c)
	maps.DeleteFunc(c, func(key, _ string) bool {
		return !strings.HasSuffix(key, ".include.list") && !strings.HasSuffix(key, ".exclude.list")
	})
	return c
}

// withdrawsColumns reports whether an edit may end the approval of a column.
func withdrawsColumns(before, after api.PipelineSpec) bool {
	for table, columns := range after.Approved {
		if before.Approved == nil || HasNewNames(columns, before.Approved[table]) {
			return true
		}
	}
	return false
}

// MayAddTables reports whether the second spec may read a table that the first does not read.
func MayAddTables(from, to api.PipelineSpec) bool {
	widens := func(from, to []string) bool { return len(from) > 0 && (len(to) == 0 || HasNewNames(from, to)) }
	if widens(from.Tables, to.Tables) || HasNewNames(to.Exclude, from.Exclude) {
		return true
	}
	for table := range to.Approved {
		if !isApproved(from, table) {
			return true
		}
	}
	return from.Approved != nil && to.Approved == nil
}

func isApproved(spec api.PipelineSpec, table string) bool {
	_, listed := spec.Approved[table]
	return listed || spec.Approved == nil
}

// ReadTables returns a test of whether a pipeline reads a schema.table.
func ReadTables(spec api.PipelineSpec) func(table string) bool {
	selected := definition.Selection(spec)
	return func(table string) bool { return selected(table) && isApproved(spec, table) }
}
