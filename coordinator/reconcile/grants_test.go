package reconcile

import (
	"testing"
	"time"

	"github.com/millrace/millrace/coordinator/session"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/function/fleet"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

const grantedEpoch = 5

// grantedCluster has a connector "c" for zone a with two tasks. The first runs on "owner".
func grantedCluster() (*state.State, *session.Registry) {
	s, sessions := state.New(), session.New(session.NewTiming(time.Hour, time.Second), func() {})
	config := map[string]string{"function.name": "f", "function.user": "own", "placement.labels": "zone=a"}
	for i, cmd := range []*commandv1.Command{
		{Kind: &commandv1.Command_SetCluster{SetCluster: &commandv1.SetCluster{NodeKey: []byte("key")}}},
		{Kind: &commandv1.Command_PutFunction{PutFunction: &commandv1.PutFunction{Function: &commandv1.Function{
			Name: "f", Current: "1", Versions: []*commandv1.FunctionVersion{{Version: "1", Digest: "d"}},
			Scale: map[string]string{fleet.InstancesMax: fleet.Auto, fleet.CallsMax: "100"},
		}}}},
		{Kind: &commandv1.Command_PutConnector{PutConnector: &commandv1.PutConnector{Name: "c", Config: config}}},
		{Kind: &commandv1.Command_PutTaskConfigs{PutTaskConfigs: &commandv1.PutTaskConfigs{
			Connector: "c", ConfigIndex: 3, Configs: []*commandv1.TaskConfig{{Config: config}, {Config: config}},
		}}},
		{Kind: &commandv1.Command_Assign{Assign: &commandv1.Assign{
			Assignments: []*commandv1.Assignment{{Unit: &commandv1.Unit{Connector: "c"}, Worker: "owner"}},
		}}},
	} {
		s.Apply(uint64(i+1), cmd)
	}
	sessions.Lead()
	for id, zone := range map[string]string{"owner": "a", "host": "a", "far": "b"} {
		node := &clusterv1.NodeInfo{Id: id, Labels: map[string]string{"zone": zone}}
		sessions.Hello(&clusterv1.Hello{Node: node, HostAddr: id})
	}
	return s, sessions
}

func TestGrantsReachRunningTask(t *testing.T) {
	t.Parallel()
	s, sessions := grantedCluster()
	granter, feed, now := &Granter{}, Feed{Worker: "owner"}, time.Now()
	next := func() *clusterv1.Assignments {
		now = now.Add(grantEvery)
		feed.Grants = granter.Grants(s, sessions, now)
		return feed.Next(s, noClaims)
	}
	if f := next().Assignments[0].Function; len(f.Hosts) != 1 || f.Hosts[0].Worker != "host" || f.Share.CallsMax != 50 {
		t.Errorf("the first grant is %v", f)
	}
	if again := next(); again != nil {
		t.Errorf("an unchanged grant was sent again: %v", again)
	}
	sessions.Heartbeat("host", "", &clusterv1.Heartbeat{Draining: true})
	sessions.Heartbeat("owner", "", &clusterv1.Heartbeat{Statuses: []*clusterv1.UnitStatus{{
		Unit: &clusterv1.Unit{Connector: "c"}, Epoch: grantedEpoch, State: clusterv1.State_STATE_RUNNING,
		Progress: &clusterv1.Progress{FunctionLoad: &clusterv1.FunctionLoad{Backlog: 1000}},
	}}})
	if f := next().Assignments[0].Function; !f.Hosts[0].Draining || f.Share.CallsMax != 50 {
		t.Errorf("before the idle task has its lower share, the grant is %v", f)
	}
	if a := next().Assignments[0]; a.Epoch != grantedEpoch || a.Function.Share.CallsMax < 90 {
		t.Errorf("the busy task got %v", a)
	}
}

func TestVouch(t *testing.T) {
	t.Parallel()
	s, sessions := grantedCluster()
	for name, c := range map[string]struct {
		epoch             uint64
		digest, host, key string
	}{
		"valid":           {grantedEpoch, "d", "host", "key"},
		"old epoch":       {grantedEpoch - 1, "d", "host", "key"},
		"unknown version": {grantedEpoch, "x", "host", "key"},
		"wrong zone":      {grantedEpoch, "d", "far", "key"},
		"wrong key":       {grantedEpoch, "d", "host", ""},
	} {
		r := &clusterv1.VouchRequest{Unit: &clusterv1.Unit{Connector: "c"}, Epoch: c.epoch, Digest: c.digest, Host: c.host}
		r.Proof = fleet.Proof([]byte(c.key), r)
		version, err := Vouch(s, sessions.Workers(), r)
		if (err == nil) != (name == "valid") || err == nil && version.Settings["function.user"] != "own" {
			t.Errorf("%s: %v, %v", name, version, err)
		}
	}
}
