package pipelinetest

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// The status names the process that locks a directory, and the pipeline continues when it has ended.
func TestFrozenWorkerLocksDirectory(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, scheme := range []string{"file", "audit"} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			c := startSplitCluster(t, 1, "a", "b")
			frozen, other := c.workers["a"], c.workers["b"]
			other.Kill()
			c.apply(fmt.Sprintf("{pipeline: copy, sources: [{url: %q}], targets: [{url: '%s://%s'}]}",
				c.source.url(), scheme, dir))
			c.wait("copy")
			check(t, frozen.Signal(syscall.SIGSTOP))
			node{other, t}.start()
			host, err := os.Hostname()
			check(t, err)
			c.awaitStatus("copy", string(api.PipelineDegraded), fmt.Sprintf("process %d on host %s", frozen.PID(), host))
			c.write("INSERT INTO t VALUES (2, 2)")
			frozen.Kill()
			c.wait("copy")
			c.await("the state streaming", func() bool { return c.parsedStatus().State == api.PipelineStreaming })
		})
	}
}
