// Package releases gives tests the sources and programs of Millrace's releases. It needs a full clone.
package releases

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Previous is the release from which a rolling upgrade can start.
const Previous = "0.6"

// All has the versions of the releases, oldest first.
var All = []string{"0.1", "0.2", "0.3", "0.4", "0.5", Previous}

// run runs a script in the root of the clone, and returns its output.
func run(t *testing.T, script string, args ...string) string {
	t.Helper()
	script = `set -eo pipefail; cd "$(git rev-parse --show-toplevel)"` + "\n" + script
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"-c", script, "releases"}, args...)...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("release %s: %v\n%s", args[0], err, out)
	}
	return strings.TrimSpace(string(out))
}

// Commit returns the commit of a release.
func Commit(t *testing.T, version string) string {
	t.Helper()
	return run(t, `internal/dev/testkit/releases/commit "$1"`, version)
}

// Program returns the path of a release's millrace. It keeps the program in MILLRACE_CACHE, because a
// build takes minutes.
func Program(t *testing.T, version string) string {
	t.Helper()
	// A node takes each millrace-* beside its program for a connector, so each release has a folder.
	program := filepath.Join(cmp.Or(os.Getenv("MILLRACE_CACHE"), t.TempDir()), "program-"+version, "millrace")
	if _, err := os.Stat(program); err != nil {
		run(t, `git archive "$2" | tar -xC "$3"
			cd "$3"
			[ ! -d millrace/cmd/millrace ] || cd millrace/cmd/millrace
			CGO_ENABLED=0 go build -o "$4.$$" . && mv "$4.$$" "$4"`, version, Commit(t, version), t.TempDir(), program)
	}
	return program
}
