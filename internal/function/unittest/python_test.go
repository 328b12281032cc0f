package unittest

import (
	"errors"
	"os"
	"testing"
)

func TestPythonOfProject(t *testing.T) {
	dir := t.TempDir()
	if got := pythonOf(dir); got != "python3" {
		t.Errorf("without an environment, got %s", got)
	}
	err := errors.Join(os.MkdirAll(dir+"/.venv/bin", 0o700), os.WriteFile(dir+"/.venv/bin/python", nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if got := pythonOf(dir); got != ".venv/bin/python" {
		t.Errorf("with an environment, got %s", got)
	}
}
