package systest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// The console groups problems and arranges tables. This needs no browser and no node.
func TestConsoleStatusLogic(t *testing.T) {
	testkit.Integration(t, "Node.js")
	t.Parallel()
	const web = "../../console/web"
	testkit.Program(t, web+"/node_modules/.bin/esbuild")
	run := exec.CommandContext(t.Context(), "node", "--test", "test/pipeline-status.js")
	run.Dir = web
	if out, err := run.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// The console answers confirmations, releases parked rows, scales a function and starts a replay.
func TestConsolePipelineActions(t *testing.T) {
	t.Parallel()
	house := testkit.ClickHouseCurrent(t).Database(t)
	url := fmt.Sprintf("clickhouse://%s:%s@%s/%s?ssl=false", house.User, house.Password, house.Addr, house.Name)
	function := filepath.Join(t.TempDir(), "mask")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", function, "../../../sdk/go/examples/maskemails")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	env := []string{"ADMIN=any:one", "FUNCTION=" + function, "CLICKHOUSE=" + url}
	browsePipeline(t, &fleet.Fleet{}, env, "test/pipeline-actions.js")
}

// The console protects a column, and accepts the tables that steps hold.
func TestConsolePipelineHolds(t *testing.T) {
	t.Parallel()
	browsePipeline(t, &fleet.Fleet{}, []string{"ADMIN=any:one"}, "test/pipeline-holds.js")
}
