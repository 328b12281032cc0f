package workload

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

func TestLagIncludesWaitingChanges(t *testing.T) {
	t.Parallel()
	inHand := &clusterv1.WaitingTable{Changes: 5, OldestUnixMs: 9000}
	queued := &clusterv1.WaitingTable{Table: "s.t", Changes: 100, OldestUnixMs: 2000}
	for want, p := range map[string]*clusterv1.Progress{
		"-1 -1 -1":      {LagRecords: -1, LagMs: -1},
		"5 1000 1000":   {WaitingTables: []*clusterv1.WaitingTable{inHand}},
		"100 8000 0":    {LagRecords: -1, WaitingTables: []*clusterv1.WaitingTable{queued}},
		"120 8000 1000": {LagRecords: 20, LagMs: 3000, WaitingTables: []*clusterv1.WaitingTable{queued, inHand}},
	} {
		if lag := LagOf(p, time.UnixMilli(10_000)); fmt.Sprint(lag.Records, lag.MS, lag.OtherTablesMS) != want {
			t.Errorf("%v has the lag %+v, want %s", p, lag, want)
		}
	}
}

func TestSumHasTheLimitOfTheLargestBacklog(t *testing.T) {
	t.Parallel()
	task := func(worker, limit string, backlog int64) api.TaskProgress {
		reported := &clusterv1.FunctionLoad{Backlog: backlog, Limit: limit, Instances: map[string]int32{"": 1, "b": 2}}
		return api.TaskProgress{FunctionLoad: Of(reported, worker)}
	}
	sum := Sum([]api.TaskProgress{task("a", "rate", 9), {}, task("b", "order", 2), task("a", "", 20)})
	if got := fmt.Sprintln(sum.Backlog, sum.Limit, sum.Instances); got != "31 rate map[a:2 b:7]\n" {
		t.Error(got)
	}
}

func TestAdviceNamesTheSettingThatCounts(t *testing.T) {
	t.Parallel()
	type keys = map[string]string
	deployed, auto := keys{keyName: "f"}, keys{keyInstances: "auto"}
	for _, c := range []struct {
		limit    string
		settings Settings
		want     string
	}{
		{"instances", Settings{Own: deployed}, "millrace function scale f --max auto"},
		{"instances", Settings{Own: deployed, Scale: auto}, "concurrency in its code."},
		{"instances", Settings{Own: keys{keyName: "f", keyInstances: "2"}, Scale: auto}, "step or connector"},
		{"instances", Settings{Own: keys{keyCommand: "./f"}}, "step or connector"},
		{"calls", Settings{Own: deployed}, "millrace function scale f --max-calls 0"},
		{"rate", Settings{Own: deployed}, "millrace function scale f --max-rate 0"},
		{"calls", Settings{}, "max.in.flight.requests in the target's config."},
	} {
		cause, fix := Explain(api.FunctionLoad{Limit: c.limit}, c.settings)
		if cause == "" || !strings.HasSuffix(fix, c.want) {
			t.Errorf("%s with %v: %s %s", c.limit, c.settings, cause, fix)
		}
	}
}
