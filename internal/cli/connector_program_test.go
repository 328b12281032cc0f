package cli

import (
	"bytes"
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/function/scaffold"
)

// What `connector new` makes is right as it comes: its unit test passes, and `connector test` finds no fault.
func TestNewConnectorIsRight(t *testing.T) {
	t.Parallel()
	testkit.Integration(t, "downloads")
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, language := range scaffold.ConnectorLanguages() {
		for _, kind := range []string{"source", "sink"} {
			t.Run(language+" "+kind, func(t *testing.T) {
				t.Parallel()
				dir := filepath.Join(t.TempDir(), "it")
				run := func(name string, args ...string) {
					t.Helper()
					cmd := exec.CommandContext(t.Context(), name, args...)
					cmd.Dir = dir
					cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(dir, "millrace-sdk/src"),
						"PYTHONDONTWRITEBYTECODE=1", "GOFLAGS=-mod=mod "+os.Getenv("GOFLAGS"), "GOWORK=off")
					if out, err := cmd.CombinedOutput(); err != nil {
						t.Fatalf("%s %v: %v\n%s", name, args, err, out)
					}
				}
				var out bytes.Buffer
				if code := Main([]string{
					"connector", "new", "tide-levels", "--lang", language, "--kind", kind, "--dir", dir,
				}, nil, &out, &out); code != 0 {
					t.Fatalf("%d: %s", code, &out)
				}
				command := filepath.Join(dir, "millrace-tide-levels")
				if language == "go" {
					run("go", "mod", "tidy")
					run("go", "test", "-vet=off", "./...")
					run("go", "build", "-o", command, ".")
				} else {
					pytest := testkit.Program(t, filepath.Join(cmp.Or(os.Getenv("MILLRACE_CACHE"), filepath.Join(root, ".cache")),
						"venv/bin/pytest"))
					run(pytest, "-q", "-p", "no:cacheprovider")
					command = filepath.Join(filepath.Dir(pytest), "python3") + " " + filepath.Join(dir, "tide_levels.py")
				}
				args := []string{
					"connector", "test", command, "--timeout", "1m", "--env",
					"PYTHONPATH=" + filepath.Join(dir, "millrace-sdk/src"),
				}
				if kind == "sink" {
					args = append(args, "--config", "file="+filepath.Join(dir, "out"))
				}
				out.Reset()
				if code := Main(args, nil, &out, &out); code != 0 || strings.Count(out.String(), "ok ") < 7 {
					t.Errorf("connector test ends with %d:\n%s", code, &out)
				}
			})
		}
	}
}

// A program that is none, and one that breaks rules, are told why.
func TestConnectorTestFindsFaults(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	if code := Main([]string{"connector", "test", "sh -c 'echo no; exit 3'"}, nil, &out, &out); code != 1 || !strings.Contains(out.String(), "exit status 3") {
		t.Errorf("%d: %s", code, &out)
	}
}
