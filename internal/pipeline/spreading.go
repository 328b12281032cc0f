package pipeline

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/spread"
)

// spreader changes the number of tasks of the targets that have several sources. As with a shared
// load, the further tasks are not a part of the spec, and any change of the pipeline removes them.
type spreader struct {
	board *board
	// policies are by the name of the sink.
	policies map[string]*spread.Policy
}

// run stores the pipeline if a sink should have another number of tasks.
func (s *spreader) run(ctx context.Context, service *Service, o observation) error {
	next, wanted, policies := *o.Pipeline, map[string]int{}, map[string]*spread.Policy{}
	next.Members = slices.Clone(next.Members)
	for i, m := range next.Members {
		if !m.hasSeveralSources() {
			continue
		}
		policies[m.Name] = s.policies[m.Name]
		if policies[m.Name] == nil {
			policies[m.Name] = &spread.Policy{}
		}
		facts := o.spreadFacts(m, service.cluster)
		if tasks := policies[m.Name].Wanted(facts, time.Now()); tasks != facts.Tasks {
			next.Members[i], wanted[m.Name] = m.withTasks(tasks), tasks
		}
	}
	s.policies = policies
	if len(wanted) == 0 {
		return nil
	}
	err := service.modify(ctx, o.Spec.Name, func(*Pipeline) error { return service.cluster.Store(ctx, &next, "") })
	if err != nil {
		return err
	}
	for name, tasks := range wanted {
		policies[name].Note(tasks, time.Now())
		s.board.keepNotes(o.replacedValues(o.member(name)), time.Now())
	}
	return nil
}

func (o observation) spreadFacts(sink Member, cluster Cluster) spread.Facts {
	tasks, _ := strconv.Atoi(sink.Config[config.TasksMax]) // a single task has none
	facts := spread.Facts{
		Sources: len(sink.inputs()), Workers: cluster.Workers(), Tasks: max(tasks, 1),
		Runs: o.runs(sink) && !o.Changing() && !o.CutOver, Obstacle: o.spreadObstacle(sink, cluster),
	}
	for _, task := range o.reports[sink.Name].Tasks {
		facts.Reports = append(facts.Reports, spread.Report(task.Detail[spread.Detail]))
	}
	return facts
}

func (o observation) spreadObstacle(sink Member, cluster Cluster) spread.Reason {
	switch {
	case sink.AsTarget().Effects:
		return spread.OneCaller
	case !canSpread(sink.Config[config.ConnectorClass]):
		return spread.OneWriter
	case sink.Config[connectors.StreamParallelKey] != "true":
		return spread.NotParallel
	case !cluster.KnowsSpreading():
		return spread.MixedVersions
	case o.hasRoundedValues(sink):
		return spread.RoundedValues
	case o.awaitsFirstLoad(sink):
		return spread.AwaitsSource
	}
	return ""
}

// awaitsFirstLoad reports whether the table events of a source's first load are still to come, which
// would gather the tasks again. A running load is no obstacle, because it gains most from more tasks.
func (o observation) awaitsFirstLoad(sink Member) bool {
	tasks, hasTables := o.reports[sink.Name].Tasks, map[string]bool{}
	for _, task := range tasks {
		for _, t := range task.Tables {
			hasTables[t.Source] = true
		}
	}
	isStreaming := func(t api.TaskProgress) bool { return t.Detail["phase"] == "streaming" }
	return slices.ContainsFunc(o.With(api.RoleSource), func(source Member) bool {
		hasArrived := hasTables[source.Name] || MarkerOf(tasks, source.Name).Passed > 0
		// The target may get no table of this source.
		return !hasArrived && !slices.ContainsFunc(o.reports[source.Name].Tasks, isStreaming)
	})
}

// showSingleTasks says why running targets with several sources have a single task.
func (o observation) showSingleTasks(status *api.PipelineStatus, cluster Cluster) {
	for _, m := range o.With(api.RoleTarget) {
		if !m.hasSeveralSources() {
			continue
		}
		facts := o.spreadFacts(m, cluster)
		if !facts.Runs || facts.Tasks > 1 {
			continue
		}
		reason := spread.WhySingle(facts)
		status.SingleTasks = append(status.SingleTasks, api.SingleTask{Target: m.Part, Reason: string(reason)})
		note := fmt.Sprintf("Target %q has one task for all sources: %s.", m.Part, reason.Explain())
		status.Notes = append(status.Notes, note)
	}
}

// reportedTables returns the tables of all tasks of a sink. It returns none while a spread task has
// yet to report, so that no caller takes a part for the whole.
func (o observation) reportedTables(sink Member) (tables []api.TableProgress) {
	for _, task := range o.reports[sink.Name].Tasks {
		if sink.hasSeveralSources() && len(task.Tables)+len(task.Markers) == 0 {
			return nil
		}
		tables = append(tables, task.Tables...)
	}
	return tables
}

func (m Member) hasSeveralSources() bool { return m.Role == api.RoleTarget && len(m.inputs()) > 1 }

// withTasks returns a copy of a sink with the given number of tasks. Several tasks also get the
// placement label feature.spread, which keeps them off workers of an earlier release. Such a worker
// would read all sources in task 0, and run the other tasks as helpers of a load.
func (m Member) withTasks(tasks int) Member {
	const label = config.SpreadLabel + "=true"
	m.Config = maps.Clone(m.Config)
	labels := slices.DeleteFunc(splitList(m.Config[config.PlacementLabels]), func(l string) bool { return l == label })
	delete(m.Config, config.TasksMax)
	delete(m.Config, config.PlacementLabels)
	if tasks > 1 {
		m.Config[config.TasksMax], labels = strconv.Itoa(tasks), append(labels, label)
	}
	if len(labels) > 0 {
		m.Config[config.PlacementLabels] = strings.Join(labels, ",")
	}
	return m
}

// canSpread reports whether the sinks of a class can take stream.parallel.
func canSpread(class string) bool {
	plugin, ok := connectors.Lookup(class)
	if !ok || plugin.NewSink == nil {
		return false
	}
	_, spreads := plugin.NewSink().(interface{ SpreadsSources() })
	return spreads
}
