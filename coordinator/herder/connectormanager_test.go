package herder

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api/fault"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

func connectorManagerOf(c *memoryCluster) *ConnectorManager {
	status := statusReaderOf(c)
	return &ConnectorManager{
		cluster: clusterView{c}, leader: c, validator: newConfigValidator(c), status: status, notices: status.notices,
		claims: &claims{},
	}
}

func TestConnectorManagerStoresOnlyValidPatches(t *testing.T) {
	t.Parallel()
	m := connectorManagerOf(newMemoryCluster(t))
	good, bad := "2", "many"
	if _, err := m.Patch(t.Context(), "lake", map[string]*string{"tasks.max": &good}); err != nil {
		t.Fatal(err)
	}
	_, err := m.Patch(t.Context(), "lake", map[string]*string{"tasks.max": &bad})
	wantFault(t, err, fault.Invalid)
	if got, err := m.Get("lake"); err != nil || got.Config["tasks.max"] != good || got.Config["topics"] != "orders" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestConnectorManagerRestartsOnlyFailedTasks(t *testing.T) {
	t.Parallel()
	c := newMemoryCluster(t)
	m := connectorManagerOf(c)
	for _, c.task.State = range []clusterv1.State{clusterv1.State_STATE_RUNNING, clusterv1.State_STATE_FAILED} {
		if _, err := m.RestartFailed(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(c.restarted, []state.UnitID{{Connector: "lake"}}) {
		t.Errorf("restarted %v", c.restarted)
	}
}

// The jobs must share their claims, or a connector could be deleted while its offsets change.
func TestDeleteRespectsClaimOnOffsets(t *testing.T) {
	t.Parallel()
	h := New(newMemoryCluster(t), Kafka{})
	if err := h.OffsetManager.claims.forChange(t.Context(), "lake"); err != nil {
		t.Fatal(err)
	}
	wantFault(t, h.ConnectorManager.Delete(t.Context(), "lake"), fault.Conflict)
	h.OffsetManager.claims.release("lake")
	if err := h.ConnectorManager.Delete(t.Context(), "lake"); err != nil || len(h.ConnectorManager.Names()) > 0 {
		t.Errorf("got %v and the connectors %v", err, h.ConnectorManager.Names())
	}
}
