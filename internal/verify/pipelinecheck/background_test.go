package pipelinecheck

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// watched returns a watcher of a running pipeline whose sink reports some tables.
func watched(tables []api.TableProgress) *watcher {
	p := &pipeline.Pipeline{}
	for _, role := range []string{api.RoleSource, api.RoleTarget} {
		var m pipeline.Member
		m.Name, m.Role, m.State = role, role, commandv1.TargetState_TARGET_STATE_RUNNING
		p.Members = append(p.Members, m)
	}
	s := New(Cluster{
		Store: func(string, []byte) {},
		Progress: func(string) (*api.Progress, error) {
			return &api.Progress{Tasks: []api.TaskProgress{{State: "RUNNING", Tables: tables}}}, nil
		},
	})
	return &watcher{Service: s, pipeline: p, every: defaultEvery}
}

func TestLoadWithoutEndIsCompared(t *testing.T) {
	tables := []api.TableProgress{
		{Source: api.RoleSource, Table: "waits", State: api.TableLoading},
		{Source: api.RoleSource, Table: "loads", State: api.TableReloading},
	}
	w := watched(tables)
	// check lets stallTime pass, and then counts the tables that are due.
	check := func(what string, want int) {
		t.Helper()
		if s, ok := w.cluster.stalls.sinks[api.RoleTarget]; ok {
			s.since = s.since.Add(-stallTime)
			w.cluster.stalls.sinks[api.RoleTarget] = s
		}
		due := w.due(0)
		_, state := w.cluster.synced(tableID{api.RoleSource, api.RoleTarget, "waits"})
		if len(due) != want || loading(state) != (want == 0) {
			t.Errorf("%s: due are %v, want %d tables; a mark sees the state %s", what, due, want, state.State)
		}
	}
	check("at the start", 0)
	tables[1].RowsLoaded++
	check("while another table advances", 0)
	check("after no table has advanced", 2)
	tables[1].RowsLoaded++
	check("after the load has continued", 0)
}

func TestScheduleFollowsTheCause(t *testing.T) {
	w := watched([]api.TableProgress{{Source: api.RoleSource, Table: "t", State: api.TableStreaming}})
	for why, want := range map[cause]int{causeBusy: 1, causeOmitted: 0, "": 0} {
		r := result{cause: why}
		r.Source, r.Sink, r.Table = api.RoleSource, api.RoleTarget, "t"
		r.Result, r.Reason = api.ProofUnknown, "the table is in any state"
		w.record("p", r)
		w.update("p", r.id(), func(e *entry) { e.Visited = time.Now().Add(-recheckEvery) })
		if due := w.due(0); len(due) != want {
			t.Errorf("cause %q: due are %v, want %d tables", why, due, want)
		}
	}
}
