package herder

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

func TestLoadHistorySamplesReports(t *testing.T) {
	t.Parallel()
	c := newMemoryCluster(t)
	load := &LoadHistory{cluster: clusterView{c}}
	load.sample(time.UnixMilli(1000)) // the task has reported no progress yet
	c.task.Progress = &clusterv1.Progress{RecordsPerSecond: 40}
	load.sample(time.UnixMilli(2000))
	got, err := load.History("lake")
	if err != nil || len(got.Points) != 1 || got.Points[0].AtUnixMS != 2000 || got.Points[0].RecordsPerSecond != 40 {
		t.Errorf("got %+v, %v", got, err)
	}
	if n := load.WorkersWanted(); n != 1 {
		t.Errorf("%d workers are wanted without lag", n)
	}
}

func TestEventHistoryListsEventsOfConnector(t *testing.T) {
	t.Parallel()
	events := &EventHistory{cluster: clusterView{newMemoryCluster(t)}, optional: optionalCluster{firstRelease{}}}
	if got, err := events.Events("lake"); err != nil || len(got.Events) != 1 || got.Events[0].Detail != "lake" {
		t.Errorf("got %+v, %v", got, err)
	}
	_, err := events.Events("other")
	wantFault(t, err, fault.NotFound)
}

func TestChangeHistoryUndoesConfig(t *testing.T) {
	t.Parallel()
	c := newMemoryCluster(t)
	m := connectorManagerOf(c)
	changes := &ChangeHistory{cluster: clusterView{c}, leader: c, validator: m.validator, claims: m.claims}
	topics := "returns"
	if _, err := m.Patch(t.Context(), "lake", map[string]*string{"topics": &topics}); err != nil {
		t.Fatal(err)
	}
	id := changes.Changes(api.ChangesQuery{Name: "lake"}).Changes[0].ID
	preview, err := changes.Undo(t.Context(), id, false, nil)
	if err != nil || preview.Action != "config" {
		t.Fatalf("got %+v, %v", preview, err)
	}
	_, err = changes.Undo(t.Context(), id, false, &api.UndoRequest{State: preview.State - 1})
	wantFault(t, err, fault.Conflict)
	if _, err := changes.Undo(t.Context(), id, false, &api.UndoRequest{State: preview.State}); err != nil {
		t.Fatal(err)
	}
	if got, err := m.Get("lake"); err != nil || got.Config["topics"] != "orders" {
		t.Errorf("got %+v, %v", got, err)
	}
}
