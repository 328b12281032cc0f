package bundle

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/function/runtimes"
	"github.com/millrace/millrace/sdk"
)

var arm = map[string]string{runtimes.Platform: "linux/arm64", runtimes.Python: "3.14", runtimes.Glibc: "2.28"}

// project returns the options for a folder with pairs of file names and contents.
func project(t *testing.T, files ...string) Options {
	t.Helper()
	other := map[string]string{runtimes.Platform: "linux/amd64", runtimes.Python: "3.9"}
	o := Options{Dir: t.TempDir(), Workers: []map[string]string{nil, other, arm, arm}, SDKs: sdk.Files, Log: io.Discard}
	for i := 0; i < len(files); i += 2 {
		if err := os.WriteFile(filepath.Join(o.Dir, files[i]), []byte(files[i+1]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return o
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	for want, o := range map[string]Options{
		"--command":    project(t, "README", ""),
		"runtime.node": project(t, "package.json", "{}"),
		"--handler":    project(t, "index.py", "def handler(event, context): pass"),
		"remove -e":    project(t, "f.py", "@function(", "requirements.txt", "-e ../lib"),
	} {
		if _, err := Build(t.Context(), io.Discard, o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

// TestGuideRecipes runs bundles for this machine.
func TestPythonForAnotherPlatform(t *testing.T) {
	t.Parallel()
	testkit.Integration(t, "downloads")
	var archive bytes.Buffer
	settings, err := Build(t.Context(), &archive, project(t, "my f.py", "@on_change(", ".env", "hidden-secret",
		"pyproject.toml", "[project]\ndependencies = ['markupsafe >= 2']"))
	if err != nil {
		t.Fatal(err)
	}
	if settings[commandKey] != `python3 my\ f.py` || settings[runtimes.Key] != "platform=linux/arm64,python=3.14" {
		t.Errorf("settings: %v", settings)
	}
	for text, want := range map[string]bool{
		"markupsafe/_speedups.cpython-314-aarch64-linux-gnu.so": true, "millrace/handler.py": true,
		"hidden-secret": false, "millrace-build-": false,
	} {
		if bytes.Contains(archive.Bytes(), []byte(text)) != want {
			t.Errorf("the bundle has %s: %t", text, !want)
		}
	}
}
