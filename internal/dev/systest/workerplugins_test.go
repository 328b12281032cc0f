package systest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// The leader validates and places connectors of a plugin that only another worker has.
func TestPluginOfOneWorker(t *testing.T) {
	t.Parallel()
	t.Run("program", func(t *testing.T) {
		runPluginOfOneWorker(t, "outside-lines", "--plugin.path", filepath.Dir(buildProgram(t, "../testkit/outside")))
	})
	t.Run("java", func(t *testing.T) {
		runPluginOfOneWorker(t, javaFileSource, filePluginAndProvider(t.Context(), t, t.TempDir())...)
	})
}

func runPluginOfOneWorker(t *testing.T, class string, flags ...string) {
	f, cluster := nodes(t, 1, "--brokers", embeddedBroker(t))
	u, file := pipelineUser{t: t, node: f.Nodes[0]}, filepath.Join(t.TempDir(), "lines")
	if err := os.WriteFile(file, []byte("one\ntwo\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	settings := " connector.class=" + class + " topic=lines file=" + file
	u.isRefused("connector create a"+settings, "Failed to find any class")
	worker := startWorker(t, f, "equipped", flags...)
	testkit.Eventually(t, time.Minute, "the leader knows the plugin", func() error {
		_, err := cluster.Validate(t.Context(), class, map[string]string{"connector.class": class})
		return err
	})
	u.isRefused("connector create a batch.size=many"+settings, "batch.size")
	hasRead := func(p api.TaskProgress) bool { return p.Worker == "equipped" && p.RecordsOut == 2 }
	for _, name := range []string{"a", "b"} { // the idle leader would get one of them
		u.runs("connector create " + name + settings)
		awaitTask(t, cluster, name, "the task has read the file", hasRead)
	}
	u.runs("connector stop a")
	testkit.Eventually(t, time.Minute, "the reset of the offsets", func() error {
		_, err := cluster.ResetOffsets(t.Context(), "a")
		return err
	})

	worker.Kill()
	missing := "no live worker has the plugin " + class
	testkit.Eventually(t, time.Minute, missing, func() error {
		s, err := cluster.Status(t.Context(), "b")
		if err == nil && !strings.Contains(s.Connector.Trace, missing) {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	u.isRefused("connector create c"+settings, missing)
	if err := errors.Join(worker.Start(), cluster.Resume(t.Context(), "a")); err != nil {
		t.Fatal(err)
	}
	awaitTask(t, cluster, "a", "the task has read the file again", hasRead)
}
