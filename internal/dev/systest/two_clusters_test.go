package systest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// I2: a cluster neither uses nor resets the offsets of another one, unless it is a restored backup or replaces it.
func TestTwoClustersOnOneKafka(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	broker, dir := embeddedBroker(t), t.TempDir()
	in, out, backup := filepath.Join(dir, "in"), filepath.Join(dir, "out"), filepath.Join(dir, "backup.json")
	configs := map[string]map[string]string{
		"source": {"connector.class": "FileStreamSource", "file": in, "topic": "lines", "value.converter": "string"},
		"sink":   {"connector.class": "FileStreamSink", "file": out, "topics": "lines", "value.converter": "string"},
	}
	createAll := func(c fleet.Cluster) {
		for name, config := range configs {
			create(ctx, t, c, name, config)
		}
	}
	text := ""
	// copyLine fails if a cluster repeats earlier lines. It stops the connectors, so their offsets are stored.
	copyLine := func(c fleet.Cluster) {
		t.Helper()
		file, err := os.OpenFile(in, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		line := fmt.Sprintln(len(text))
		if _, err := file.WriteString(line); err != nil {
			t.Fatal(err)
		}
		text += line
		testkit.Eventually(t, time.Minute, "the line arrives once", func() error {
			if got, _ := os.ReadFile(out); string(got) != text {
				return fmt.Errorf("the copy has %q, want %q", got, text)
			}
			return nil
		})
		stop(ctx, t, c, "source")
		stop(ctx, t, c, "sink")
	}

	prodNodes, prod := nodes(t, 1, "--brokers", broker)
	createAll(prod)
	copyLine(prod)
	millrace(ctx, t, prod, "cluster", "backup", backup)
	info, err := prod.Client.Cluster(ctx)
	if err != nil {
		t.Fatal(err)
	}
	prodNodes.Close()

	stageNodes, stage := nodes(t, 1, "--brokers", broker, "--roles", "coordinator")
	stageNodes.Args = []string{"--brokers", broker}
	worker, err := stageNodes.Add("worker", "--roles", "worker") // it must ask for the cluster's id
	if err == nil {
		err = errors.Join(worker.Start(), worker.WaitReady(ctx))
	}
	if err != nil {
		t.Fatal(err)
	}
	createAll(stage)
	fix := "--replaces-clusters " + info.ClusterID
	for name := range configs {
		testkit.Eventually(t, time.Minute, "the task of "+name+" fails", func() error {
			s, err := stage.Status(ctx, name)
			if err != nil || len(s.Tasks) != 1 || s.Tasks[0].State != "FAILED" || !strings.Contains(s.Tasks[0].Trace, fix) {
				return fmt.Errorf("%+v, %w", s, err)
			}
			return nil
		})
		if err := stage.Stop(ctx, name); err != nil {
			t.Fatal(err)
		}
		if _, err := stage.ResetOffsets(ctx, name); err == nil || !strings.Contains(err.Error(), fix) {
			t.Errorf("the reset of %s: %v", name, err)
		}
	}

	millrace(ctx, t, stage, "cluster", "restore", "--force", backup)
	resume(ctx, t, stage, "source")
	resume(ctx, t, stage, "sink")
	copyLine(stage)
	stageNodes.Close()

	_, successor := nodes(t, 1, "--brokers", broker, "--replaces-clusters", info.ClusterID)
	createAll(successor)
	copyLine(successor)
}
