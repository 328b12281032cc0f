package pipelinetest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

const installedPython = `from millrace import RowChange, on_change


@on_change(name="hide")
def handle(change: RowChange) -> RowChange:
    change.replace("email", lambda _: "hidden")
    return change
`

const installedGo = `package main

import (
	"context"

	millrace "github.com/millrace/millrace/sdk/go"
)

func main() {
	millrace.Serve(millrace.Function{
		Name: "phones",
		OnChange: func(_ context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
			c.Row.Replace("phone", "none")
			return []millrace.RowChange{c}, nil
		},
	})
}
`

// TestInstallFromURL installs the last commit as a user without a clone does. That command then copies
// a table through a function in Python, and through one whose own module requires the Go SDK.
func TestInstallFromURL(t *testing.T) {
	testkit.Integration(t, "database servers, Python and downloads")
	t.Parallel()
	home := t.TempDir()
	commit := strings.TrimSpace(string(output(t, exec.Command("git", "rev-parse", "HEAD"))))
	env := outsiderEnv(t, home)
	in := func(folder string, command ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
		cmd.Dir, cmd.Env = filepath.Join(home, folder), env
		return string(output(t, cmd))
	}
	write := func(file, text string) {
		check(t, os.MkdirAll(filepath.Dir(filepath.Join(home, file)), 0o700))
		check(t, os.WriteFile(filepath.Join(home, file), []byte(text), 0o600))
	}

	in(".", "go", "install", testkit.Main+"@"+commit)
	millrace := filepath.Join(home, "bin", "millrace")
	if version := in(".", millrace, "version"); !strings.Contains(version, commit[:12]) {
		t.Errorf("the version does not name the commit %s: %s", commit, version)
	}
	write("phones/main.go", installedGo)
	in("phones", "go", "mod", "init", "example.com/phones")
	in("phones", "go", "get", "github.com/millrace/millrace/sdk/go@"+commit)
	in("phones", "go", "build")

	n := startNodeOf(t, &fleet.Fleet{Bin: millrace, Dir: t.TempDir(), Args: []string{"--lease-ms", "5000"}})
	source := sourceServer(t, "postgres")(t)
	tg := newTarget(t, "postgres", source)
	execute(t, source.db, `CREATE TABLE users (id int PRIMARY KEY, email text, phone text);
		INSERT INTO users VALUES (1, 'a@example.com', '555')`)
	write("emails/handler.py", installedPython)
	in("emails", millrace, "function", "deploy", "emails", "--dir", ".", "--url", n.REST)
	in("phones", millrace, "function", "deploy", "phones", "--dir", ".", "--url", n.REST)
	write("pipeline.yaml", fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], targets: [{url: %q}],
		steps: [{function: emails}, {function: phones}]}`, source.url(), tg.url))
	in(".", millrace, "apply", "-f", "pipeline.yaml", "--url", n.REST)
	in(".", millrace, "pipeline", "wait", "p", "--url", n.REST)
	execute(t, source.db, "INSERT INTO users VALUES (2, 'b@example.com', '556')")
	in(".", millrace, "pipeline", "wait", "p", "--url", n.REST)
	requireResult(t, tg.sql, "SELECT id, email, phone FROM users", "1 hidden none", "2 hidden none")
}

// outsiderEnv returns an environment in which Go fetches the project's URL from this repository, with
// a new module cache and without the Makefile's build flags.
func outsiderEnv(t *testing.T, home string) []string {
	repository := strings.TrimSpace(string(output(t, exec.Command("git", "rev-parse", "--show-toplevel"))))
	settings := strings.Fields(string(output(t, exec.Command("go", "env", "GOMODCACHE", "GOPROXY"))))
	return append(os.Environ(),
		"GOBIN="+filepath.Join(home, "bin"), "GOMODCACHE="+filepath.Join(home, "modules"),
		// With -trimpath, a second run finds the dependencies in the build cache.
		"GOFLAGS=-modcacherw -trimpath",
		"GOPROXY=file://"+settings[0]+"/cache/download,"+settings[1], "GONOPROXY=github.com/millrace", "GONOSUMDB=*",
		"GIT_CONFIG_COUNT=3",
		"GIT_CONFIG_KEY_0=url.file://"+repository+".insteadOf", "GIT_CONFIG_VALUE_0=https://github.com/millrace/millrace",
		"GIT_CONFIG_KEY_1=protocol.allow", "GIT_CONFIG_VALUE_1=never",
		"GIT_CONFIG_KEY_2=protocol.file.allow", "GIT_CONFIG_VALUE_2=always",
	)
}
