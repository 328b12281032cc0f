package pipeline

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// A large first load gets a task on each worker, for the sources and targets that can share it. The
// further tasks are not a part of the spec: the leader removes them after the load, or at any
// change.
const (
	// sharedRowsMin is the estimate of rows from which on further tasks repay their start and end.
	sharedRowsMin = 200_000
	// sharedTasksMax limits the load on the databases. A source's tasks.max overrides it.
	sharedTasksMax = 4
)

// shareLoad adds tasks to the connectors that load many rows in a change. It leaves out those in
// queueing, because only a single task can queue the changes of a slow table.
func (c *change) shareLoad(plan *api.PipelinePlan, workers int, queueing ...string) {
	rows := map[string]int64{} // by source and by target
	for _, t := range plan.Tables {
		loaded := false
		for _, copied := range t.Copies {
			if copied.Load {
				rows[copied.Target], loaded = rows[copied.Target]+max(1, t.Rows), true
			}
		}
		if loaded && c.isNew(c.next.End(t.Source)) { // helpers read no reloads
			rows[t.Source] += max(1, t.Rows)
		}
	}
	for i, m := range c.next.Members {
		tasks := 1
		if rows[m.Part] >= sharedRowsMin && !slices.Contains(queueing, m.Name) {
			tasks = min(workers, sharedTasksMax)
		}
		if own := c.sources[0].Config[config.TasksMax]; own != "" && m.Role == api.RoleTarget && rows[m.Part] > 0 {
			tasks, _ = strconv.Atoi(own)
		}
		if tasks > 1 && m.Config[config.TasksMax] == "" && c.canShare(m) {
			c.next.Members[i].Config[config.TasksMax] = strconv.Itoa(tasks)
		}
	}
}

// hasHelpers reports whether the further tasks of a connector only help with loads.
func (m Member) hasHelpers() bool {
	plugin, ok := connectors.Lookup(m.Config[config.ConnectorClass])
	if !ok || plugin.NewSink == nil {
		return ok && plugin.Helpers
	}
	_, shares := plugin.NewSink().(loadSharer)
	return shares
}

// loadSharer is a sink whose first task offers parts of a load to the others.
type loadSharer interface {
	OfferedLoad(ctx context.Context, tp connectors.TopicPartition) (int64, error)
}

// canShare reports whether further tasks speed a connector up, and keep its limits.
func (d *definition) canShare(m Member) bool {
	if can := m.hasHelpers() && m.Config[config.MaxRecordsPerSecond] == ""; !can || m.Role == api.RoleSource {
		return can
	}
	t := d.target(m.Part)
	// Other targets than SQL need large blocks, and expect single rows only for their own steps.
	fillsBlocks := m.AsTarget().Transactions || len(t.Steps) > 0 || d.groupsRows(d.sources[0])
	return len(d.sources) == 1 && t.Shape == shapeMirror && d.spec.ShardColumn == "" && fillsBlocks
}

// withSpareTasks returns the names of the connectors that must return to one task. All must after the
// load. A source must also if it fails, because only a single task can let rows wait for a step.
func (o observation) withSpareTasks() (names []string) {
	for _, m := range o.Members {
		hasSpare := m.Config[config.TasksMax] != "" && m.hasHelpers() && !m.hasSeveralSources()
		if !hasSpare || m.Role == api.RoleSource && o.setsTasks(m) {
			continue
		}
		fails := func(t api.TaskProgress) bool { return t.State == "FAILED" || t.Retrying != "" }
		if o.hasLoaded() && !o.showsChangedValues(m) ||
			m.Config[config.ParkSecret] != "" && slices.ContainsFunc(o.reports[m.Name].Tasks, fails) {
			names = append(names, m.Name)
		}
	}
	return names
}

// showsChangedValues reports whether a sink has rounded or replaced values. A restart would take that
// out of the status before a user has seen it.
func (o observation) showsChangedValues(m Member) bool {
	for _, task := range o.reports[m.Name].Tasks {
		for key := range task.Detail {
			if strings.HasPrefix(key, "replaced.") {
				return true
			}
		}
	}
	return o.hasRoundedValues(m)
}

func (o observation) hasRoundedValues(m Member) bool {
	return slices.ContainsFunc(o.reports[m.Name].Problems, func(p health.Problem) bool {
		return p.Code == connectors.CodeValuesChanged
	})
}

// setsTasks reports whether the spec has tasks.max for a source.
func (o observation) setsTasks(m Member) bool {
	d, err := define(o.Spec)
	return err != nil || slices.ContainsFunc(d.sources, func(s source) bool {
		return s.Name == m.Part && s.Config[config.TasksMax] != ""
	})
}

// hasLoaded reports whether each target with copies has tables, and none is in its first load.
func (o observation) hasLoaded() bool {
	tables := o.tables()
	isEmpty := func(m Member) bool {
		return !m.AsTarget().Events &&
			!slices.ContainsFunc(tables, func(t api.PipelineTable) bool { return t.Target == m.Part })
	}
	return o.allRun() && !slices.ContainsFunc(o.With(api.RoleTarget), isEmpty) &&
		!slices.ContainsFunc(tables, func(t api.PipelineTable) bool { return t.State == api.TableLoading })
}

// removeSpareTasks stores the pipeline without the tasks that it no longer needs.
func (s *Service) removeSpareTasks(ctx context.Context, o observation) error {
	names := o.withSpareTasks()
	if len(names) == 0 {
		return nil
	}
	next := *o.Pipeline
	next.Members = slices.Clone(next.Members)
	for i, m := range next.Members {
		if slices.Contains(names, m.Name) {
			next.Members[i].Config = maps.Clone(m.Config)
			delete(next.Members[i].Config, config.TasksMax)
		}
	}
	return s.modify(ctx, o.Spec.Name, func(*Pipeline) error {
		return s.cluster.Store(ctx, &next, "end of the shared load")
	})
}
