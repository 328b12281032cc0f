package health

import (
	"strings"
	"testing"

	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

func TestJudge(t *testing.T) {
	t.Parallel()
	type progress = clusterv1.Progress
	stall, findings := &clusterv1.Stall{WaitsFor: "sink put"}, []*clusterv1.Finding{{Table: "a.b", Message: "m"}}
	for name, x := range map[string]struct {
		c     Connector
		state string
		p     *progress
		want  string
	}{
		"idle":        {state: "RUNNING", p: &progress{}},
		"filters":     {c: Connector{Tolerates: true}, state: "RUNNING", p: &progress{RecordsDropped: 9}},
		"paused":      {state: "PAUSED", p: &progress{LagRecords: 9}},
		"starts":      {state: "RESTARTING"},
		"stopped":     {c: Connector{Stopped: true}, state: "UNASSIGNED"},
		"recovered":   {state: "RUNNING", p: &progress{RecordErrors: 1}},
		"failed":      {state: "FAILED", p: &progress{RecordErrors: 1}, want: "failed error"},
		"moves":       {state: "UNASSIGNED", want: "unassigned warning"},
		"unplaceable": {c: Connector{Unplaceable: "no labels"}, state: "UNASSIGNED", want: "unassigned error"},
		"retries":     {state: "RUNNING", p: &progress{Retrying: "down"}, want: "retrying warning"},
		"drops": {
			c: Connector{Tolerates: true}, state: "RUNNING", p: &progress{RecordErrors: 2}, want: "rejected warning",
		},
		"all": {
			state: "RUNNING", p: &progress{Stall: stall, Findings: findings, DeadLetters: 1},
			want: "stalled error finding warning rejected warning",
		},
	} {
		x.c.Units = []Unit{{State: x.state, Status: &clusterv1.UnitStatus{Progress: x.p}}}
		var got []string
		for _, p := range Judge(x.c) {
			got = append(got, p.Kind, p.Severity)
		}
		if strings.Join(got, " ") != x.want {
			t.Errorf("%s: %q, want %q", name, got, x.want)
		}
	}
}
