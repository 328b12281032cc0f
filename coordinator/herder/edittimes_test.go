package herder

import (
	"testing"
	"time"

	"github.com/millrace/millrace/coordinator/state"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

func TestEditTimeOfAConfig(t *testing.T) {
	var log changeLog
	for i, name := range []string{"p", "p", "other", "p"} {
		log = append(log, &commandv1.Change{
			Kind: commandv1.ChangeKind_CHANGE_KIND_PIPELINE, Name: name, Index: uint64(i+1) * 10, AtUnixMs: int64(i+1) * 100,
		})
	}
	for index, want := range map[uint64]int64{5: 100, 10: 100, 20: 200, 35: 200} {
		if got := log.configTime("p", &state.Connector{ConfigIndex: index, ChangedMS: 400}); got != want {
			t.Errorf("the config of index %d has the time %d, want %d", index, got, want)
		}
	}
}

func TestEditTimeOfAFunction(t *testing.T) {
	var log changeLog
	for i, versions := range [][2]string{{"", "1"}, {"1", "2"}, {"2", "2"}} { // the last one only scales
		log = append(log, &commandv1.Change{
			Kind: commandv1.ChangeKind_CHANGE_KIND_FUNCTION, Name: "f", Index: uint64(i+1) * 10, AtUnixMs: int64(i+1) * 100,
			Before: map[string]string{"current": versions[0]}, After: map[string]string{"current": versions[1]},
		})
	}
	for name, c := range map[string]struct {
		current, runs            string
		tasks                    int
		createdMS, sinceMS, want int64
	}{
		"the task has switched":       {"2", "2", 1, 150, 210, 210},
		"the task has not switched":   {"2", "1", 1, 150, 150, 9e6},
		"the only task has restarted": {"2", "2", 1, 150, 500, 400},
		"another task was faster":     {"2", "2", 2, 150, 500, 500},
		"one of two has restarted":    {"2", "2", 2, 150, 8e6, 200 + switchTimeMax.Milliseconds()},
		"the task is stopped":         {"2", "", 0, 150, 0, 400},
		"the connector is newer":      {"2", "2", 1, 250, 260, 0},
		"the leader has promoted it":  {"3", "3", 1, 250, 410, 410},
	} {
		f := &commandv1.Function{Name: "f", Current: c.current, ChangedUnixMs: 400}
		last := deployment{f, log.deployTime(f), c.tasks}
		task := &clusterv1.FunctionState{Version: c.runs, SinceUnixMs: c.sinceMS}
		if got := last.switchTime(task, c.createdMS, time.UnixMilli(9e6)); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
