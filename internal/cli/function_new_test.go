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

// What `function new` makes is right as it comes: its unit test passes, and the conformance kit, with its samples.
func TestNewFunctionIsRight(t *testing.T) {
	t.Parallel()
	testkit.Integration(t, "downloads")
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, language := range scaffold.Languages() {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(t.TempDir(), "it")
			run := func(name string, args ...string) {
				t.Helper()
				cmd := exec.CommandContext(t.Context(), name, args...)
				cmd.Dir = dir
				cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(dir, "millrace-sdk/src"),
					"PYTHONDONTWRITEBYTECODE=1", "GOFLAGS=-mod=mod "+os.Getenv("GOFLAGS"), "GOWORK=off", "NODE_TEST_CONTEXT=")
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Fatalf("%s %v: %v\n%s", name, args, err, out)
				}
			}
			kit := func(command ...string) {
				t.Helper()
				var out bytes.Buffer
				args := []string{
					"function", "test", strings.Join(command, " "), "--samples", filepath.Join(dir, "samples.jsonl"),
					"--timeout", "1m", // Python starts slowly on a busy machine
					"--env", "PYTHONPATH=" + filepath.Join(dir, "millrace-sdk/src"),
				}
				if code := Main(args, nil, &out, &out); code != 0 || !strings.Contains(out.String(), "ok    sample") {
					t.Errorf("the conformance kit ends with %d:\n%s", code, &out)
				}
			}
			var out bytes.Buffer
			again := []string{"function", "new", "mask-emails", "--lang", language, "--dir", dir}
			if code := Main(again, nil, &out, &out); code != 0 {
				t.Fatalf("%d: %s", code, &out)
			}
			switch language {
			case "go":
				run("go", "mod", "tidy")
				run("go", "test", "./...")
				run("go", "build", ".")
				kit(filepath.Join(dir, "mask-emails"))
			case "python":
				pytest := testkit.Program(t, filepath.Join(cmp.Or(os.Getenv("MILLRACE_CACHE"), filepath.Join(root, ".cache")), "venv/bin/pytest"))
				run(pytest, "-q", "-p", "no:cacheprovider")
				kit(filepath.Join(filepath.Dir(pytest), "python3"), filepath.Join(dir, "mask_emails.py"))
			case "typescript":
				run(installTypeScript(t, root, dir))
				run("node", "--test", "dist/handler.test.js")
				kit("node", filepath.Join(dir, "dist/main.js"))
			default:
				t.Errorf("how is a project in %s tested?", language)
			}
			out.Reset()
			if code := Main(again, nil, &out, &out); code != 4 || !strings.Contains(out.String(), "not empty") {
				t.Errorf("into a folder that is there: %d: %s", code, &out)
			}
		})
	}
}

func TestNewFunctionRefuses(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--lang cobol x":                  "go, python, typescript",
		"--lang go Mask_It":               "lower-case words",
		"--lang go --sdk /nowhere a-name": "set --sdk",
	} {
		var out bytes.Buffer
		all := append([]string{"function", "new", "--dir", filepath.Join(t.TempDir(), "x")}, strings.Fields(args)...)
		if code := Main(all, nil, &out, &out); code != 2 || !strings.Contains(out.String(), want) {
			t.Errorf("%s: %d: %s; want %q", args, code, &out, want)
		}
	}
}

// installTypeScript does for a project what npm install would, without the network: its packages are
// those of the SDK. It returns the compiler.
func installTypeScript(t *testing.T, root, dir string) (tsc string) {
	t.Helper()
	sdk := filepath.Join(root, "sdk/typescript")
	tsc = testkit.Program(t, filepath.Join(sdk, "node_modules/.bin/tsc"))
	if err := os.Mkdir(filepath.Join(dir, "node_modules"), 0o755); err != nil {
		t.Fatal(err)
	}
	packages, err := os.ReadDir(filepath.Join(sdk, "node_modules"))
	if err != nil {
		t.Fatal(err)
	}
	links := map[string]string{"millrace": filepath.Join(dir, "millrace-sdk")}
	for _, p := range packages {
		links[p.Name()] = filepath.Join(sdk, "node_modules", p.Name())
	}
	for name, to := range links {
		if err := os.Symlink(to, filepath.Join(dir, "node_modules", name)); err != nil {
			t.Fatal(err)
		}
	}
	build := exec.CommandContext(t.Context(), tsc, "-p", filepath.Join(dir, "millrace-sdk"))
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return tsc
}
