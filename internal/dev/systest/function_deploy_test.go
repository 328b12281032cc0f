package systest

import (
	"bufio"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// A script can deploy a function right after it has started a node, when no worker has connected yet.
func TestDeployAwaitsWorker(t *testing.T) {
	t.Parallel()
	f := &fleet.Fleet{Bin: bin, Dir: t.TempDir()}
	t.Cleanup(f.Close)
	broker := testkit.FreePort(t)
	coordinator, err := f.Add("coordinator", "--embedded-kafka", broker, "--roles", "coordinator")
	if err != nil {
		t.Fatal(err)
	}
	worker, err := f.Add("worker", "--brokers", broker, "--roles", "worker")
	if err != nil {
		t.Fatal(err)
	}
	project := t.TempDir()
	err = errors.Join(
		os.WriteFile(filepath.Join(project, "go.mod"), []byte("module example.com/empty\n"), 0o600),
		os.WriteFile(filepath.Join(project, "main.go"), []byte("package main\n\nfunc main() {}\n"), 0o600),
		coordinator.Start(), coordinator.WaitReady(t.Context()),
	)
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"function", "deploy", "empty", "--dir", project, "--url", coordinator.REST}

	output, err := exec.CommandContext(t.Context(), bin, args...).CombinedOutput()
	if err == nil || !strings.Contains(string(output), "start a node with the role worker") {
		t.Fatalf("without a worker, the deployment returned %v:\n%s", err, output)
	}

	deploy := exec.CommandContext(t.Context(), bin, args...)
	stderr, err := deploy.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := deploy.Start(); err != nil {
		t.Fatal(err)
	}
	progress := bufio.NewReader(stderr)
	if line, err := progress.ReadString('\n'); line != "waiting for a worker\n" {
		t.Fatalf("the deployment printed %q (%v), and did not wait", line, err)
	}
	if err := worker.Start(); err != nil {
		t.Fatal(err)
	}
	output, err = io.ReadAll(progress)
	if err := errors.Join(err, deploy.Wait()); err != nil {
		t.Fatalf("with a late worker, the deployment returned %v:\n%s", err, output)
	}
}
