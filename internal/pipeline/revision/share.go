package revision

import (
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/expansion"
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

// ShareLoad adds tasks to the connectors that load many rows in a change. It leaves out those in
// queueing, because only a single task can queue the changes of a slow table.
func (c *Change) ShareLoad(plan *api.PipelinePlan, workers int, queueing ...string) {
	rows := map[string]int64{} // by source and by target
	for _, t := range plan.Tables {
		loaded := false
		for _, copied := range t.Copies {
			if copied.Load {
				rows[copied.Target], loaded = rows[copied.Target]+max(1, t.Rows), true
			}
		}
		if loaded && c.IsNew(c.Next.End(t.Source)) { // helpers read no reloads
			rows[t.Source] += max(1, t.Rows)
		}
	}
	for i, m := range c.Next.Members {
		tasks := 1
		if rows[m.Part] >= sharedRowsMin && !slices.Contains(queueing, m.Name) {
			tasks = min(workers, sharedTasksMax)
		}
		if own := c.Sources[0].Config[config.TasksMax]; own != "" && m.Role == api.RoleTarget && rows[m.Part] > 0 {
			tasks, _ = strconv.Atoi(own)
		}
		if tasks > 1 && m.Config[config.TasksMax] == "" && expansion.CanShare(&c.Blueprint.Definition, m) {
			c.Next.Members[i].Config[config.TasksMax] = strconv.Itoa(tasks)
		}
	}
}
