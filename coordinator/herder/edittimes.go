package herder

import (
	"slices"
	"time"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/pipeline/stored"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// switchTimeMax is the longest assumed time from a deployment until a task runs the version. A task
// that has restarted since then reports its restart in place of that moment.
const switchTimeMax = 10 * time.Minute

// EditTimes implements stored.Cluster.
func (c pipelineCluster) EditTimes(name string) stored.EditTimes {
	connector, err := c.cluster.connector(name)
	if err != nil {
		return stored.EditTimes{}
	}
	var history changeLog
	var owner string
	var f *commandv1.Function
	c.cluster.View(func(s *state.State) {
		function, _ := state.FunctionOf(connector.Config)
		f, _ = s.Function(function)
		history, owner = s.History(), s.PipelineOf(name)
	})
	times := stored.EditTimes{CreatedMS: connector.CreatedMS, ConfigMS: history.configTime(owner, connector)}
	if len(f.GetVersions()) > 1 {
		tasks := 0
		c.cluster.eachTask(f.Name, func(string, int32, unit) { tasks++ })
		last, units := deployment{f, history.deployTime(f), tasks}, c.cluster.units(connector)
		for task := range max(1, len(connector.TaskConfigs)) { // a stopped connector has no tasks
			reported := units[int32(task)].s.GetProgress().GetFunctionState()
			times.FunctionMS = max(times.FunctionMS, last.switchTime(reported, connector.CreatedMS, time.Now()))
		}
	}
	return times
}

// changeLog has the users' latest changes, oldest first. It lacks the changes of the leader itself.
type changeLog []*commandv1.Change

// configTime returns a time after which no user has changed the config of a pipeline's connector.
func (log changeLog) configTime(owner string, c *state.Connector) int64 {
	latestMS := c.ChangedMS // a pause raises it too
	for _, change := range slices.Backward(log) {
		if change.Index > c.ConfigIndex {
			latestMS = min(latestMS, change.AtUnixMs)
		} else if change.Kind == commandv1.ChangeKind_CHANGE_KIND_PIPELINE && change.Name == owner {
			return change.AtUnixMs
		}
	}
	return latestMS
}

// deployment is a change of a function's current version or canary.
type deployment struct {
	function *commandv1.Function
	atMS     int64
	// tasks counts the function's tasks in all connectors.
	tasks int
}

// deployTime returns the time of a function's last deployment, or a later one if the log lacks it.
func (log changeLog) deployTime(f *commandv1.Function) int64 {
	isPresent := func(summary map[string]string) bool {
		return summary["current"] == f.Current && (summary["canary"] != "") == (f.Canary.GetShare() > 0)
	}
	atMS := f.ChangedUnixMs
	for _, change := range slices.Backward(log) {
		if change.Kind != commandv1.ChangeKind_CHANGE_KIND_FUNCTION || change.Name != f.Name {
			continue
		}
		if !isPresent(change.After) {
			break
		}
		atMS = change.AtUnixMs
		if !isPresent(change.Before) {
			break
		}
	}
	return atMS
}

// switchTime returns when a task has stopped running the former version, or 0 if it has never run
// it. createdMS is the creation of the task's connector.
func (d deployment) switchTime(task *clusterv1.FunctionState, createdMS int64, now time.Time) int64 {
	latestMS := min(now.UnixMilli(), d.atMS+switchTimeMax.Milliseconds())
	switch version := task.GetVersion(); {
	case version != "" && version != d.function.Current:
		return now.UnixMilli()
	case d.atMS < createdMS:
		return 0
	case version != "":
		latestMS = min(latestMS, task.GetSinceUnixMs())
	}
	// The leader changes the function again when the version works in its first task.
	if d.tasks <= 1 && d.function.ChangedUnixMs > d.atMS {
		latestMS = min(latestMS, d.function.ChangedUnixMs)
	}
	return max(d.atMS, latestMS)
}
