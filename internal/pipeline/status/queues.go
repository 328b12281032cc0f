package status

import (
	"fmt"

	"github.com/dustin/go-humanize"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// queues has the tables whose changes wait in Kafka for a step, between one source and one target.
type queues struct {
	Tables []api.WaitingTable
	route  []definition.Step
}

// QueuesBetween takes the names of a source and a target in the spec.
func (o Observation) QueuesBetween(source, target string) (q queues) {
	for _, m := range o.Members {
		if m.Part == source || m.Part == target {
			q.Tables = append(q.Tables, o.queuesIn(m)...)
		}
	}
	if len(q.Tables) > 0 {
		q.route = o.Route(source, target)
	}
	return q
}

func (o Observation) queuesIn(m stored.Member) (tables []api.WaitingTable) {
	for _, task := range o.Reports[m.Name].Tasks {
		for _, w := range task.WaitingTables {
			if w.Table != "" {
				tables = append(tables, w)
			}
		}
	}
	return tables
}

// before returns the age of the oldest waiting change that a table lacks, and the number of changes
// that queue for a slow step. A table also lacks the changes of the tables that are joined or
// summed with it.
func (q queues) before(table string) (lagMS, slow int64) {
	group := GroupOf(q.route, table)
	for _, w := range q.Tables {
		if w.Table != table && (group == "" || GroupOf(q.route, w.Table) != group) {
			continue
		}
		lagMS = max(lagMS, w.LagMS)
		if w.Slow {
			slow += w.Changes
		}
	}
	return lagMS, slow
}

// showQueues names the tables that queue for a slow step. That is normal work, so the pipeline's state
// does not depend on it.
func (o Observation) showQueues(status *api.PipelineStatus) {
	for i := range status.Tables {
		if t := &status.Tables[i]; t.Queued > 0 && t.State == api.TableStreaming {
			t.State = api.TableCatchingUp
		}
	}
	for _, m := range o.Members {
		for _, w := range o.queuesIn(m) {
			if w.Slow {
				status.Notes = append(status.Notes, fmt.Sprintf("%s: Changes of table %s queue in Kafka for a slow step "+
					"(%s now). The other tables continue, so this one is outside whole transactions until it has caught up.",
					m.Part, w.Table, humanize.Comma(w.Changes)))
			}
		}
	}
}

// QueuedTables returns the tables that queue for a slow step.
func QueuedTables(tables []api.PipelineTable) (names []string) {
	for _, t := range tables {
		if t.Queued > 0 {
			names = append(names, t.Table)
		}
	}
	return names
}
