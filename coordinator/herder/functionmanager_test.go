package herder

import (
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

// twoVersions returns a manager whose function "mask" has the versions 1 and 2. Version 2 is current.
func twoVersions(t *testing.T) *FunctionManager {
	t.Helper()
	c := newMemoryCluster(t)
	m := &FunctionManager{cluster: clusterView{c}, leader: c, outside: &OutsideUsage{}}
	for _, command := range []string{"./one", "./two"} {
		in := api.DeployFunction{Settings: map[string]string{"function.command": command}}
		if _, err := m.Deploy(t.Context(), "mask", in); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

func TestFunctionManagerRollsBackAndDeletes(t *testing.T) {
	t.Parallel()
	m := twoVersions(t)
	if f, err := m.Rollback(t.Context(), "mask", ""); err != nil || f.Current != "1" || len(f.Versions) != 2 {
		t.Fatalf("got %+v, %v", f, err)
	}
	_, err := m.Rollback(t.Context(), "mask", "")
	wantFault(t, err, fault.Conflict)
	if err := m.DeleteFunction(t.Context(), "mask"); err != nil {
		t.Fatal(err)
	}
	_, err = m.Function("mask")
	wantFault(t, err, fault.NotFound)
}

func TestFunctionManagerPromotesCanary(t *testing.T) {
	t.Parallel()
	m := twoVersions(t)
	if _, err := m.Canary(t.Context(), "mask", api.FunctionCanary{Version: "1", SharePercent: 10}); err != nil {
		t.Fatal(err)
	}
	_, err := m.Shadow(t.Context(), "mask", api.FunctionShadow{Version: "1"})
	wantFault(t, err, fault.Conflict)
	if f, err := m.Promote(t.Context(), "mask"); err != nil || f.Current != "1" || f.Canary != nil {
		t.Errorf("got %+v, %v", f, err)
	}
}
