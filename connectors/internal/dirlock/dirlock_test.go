package dirlock

import (
	"os"
	"os/exec"
	"testing"

	"github.com/millrace/millrace/connectors"
)

func TestReleaseWhileAChildHasTheFile(t *testing.T) {
	dir := t.TempDir()
	first, err := Acquire(dir, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Acquire(dir, 0o600); !connectors.IsRetriable(err) {
		t.Fatalf("a second lock: %v", err)
	}
	child := exec.CommandContext(t.Context(), "sleep", "600")
	child.ExtraFiles = []*os.File{first.file}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = child.Wait() }) // the test's context has killed it

	first.Release()
	second, err := Acquire(dir, 0o600)
	if err != nil {
		t.Fatalf("after the release: %v", err)
	}
	defer second.Release()
	first.Release()
	if _, err := Acquire(dir, 0o600); err == nil {
		t.Error("a repeated release has ended the next lock")
	}
}
