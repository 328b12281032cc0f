package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// trial runs two suites in a small repository. The suite "module" depends only on a Go package and
// its imports, and "whole" on all files.
type trial struct {
	t *testing.T
	runner
	// during runs in place of a suite's tests.
	during func(suite) error
}

func newTrial(t *testing.T) *trial {
	r := &trial{t: t, root: t.TempDir(), passes: passes{dir: t.TempDir()}, out: io.Discard}
	r.build = func(context.Context, tree) error { return nil }
	if _, err := output(t.Context(), r.root, "git", "init"); err != nil {
		t.Skip("SKIP: needs git")
	}
	r.write("go.mod", "module example.com/m\n")
	r.write("main/main.go", "package main\n\nimport _ \"example.com/m/lib\"\n")
	r.write("lib/lib.go", "package lib\n")
	return r
}

func (r *trial) write(name, text string) {
	file := filepath.Join(r.root, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
		r.t.Fatal(err)
	}
}

// expect runs all suites that have not passed, and compares their names.
func (r *trial) expect(want string) {
	r.t.Helper()
	var ran []string
	failed := false
	r.execute = func(_ context.Context, _ tree, s suite) (err error) {
		ran = append(ran, s.name)
		if r.during != nil {
			err = r.during(s)
		}
		failed = failed || err != nil
		return err
	}
	suites := []suite{{name: "module", inputs: []string{"deps:main"}}, {name: "whole"}}
	err := r.runAll(r.t.Context(), suites, func(suite) bool { return true })
	if got := strings.Join(ran, " "); got != want || (err != nil) != failed {
		r.t.Errorf("ran %q with the error %v, want %q", got, err, want)
	}
	r.during = nil
}

func TestOnlyChangedSuitesRunAgain(t *testing.T) {
	r := newTrial(t)
	r.expect("module whole")
	r.expect("")
	r.write("README.md", "new")
	r.expect("whole")
	r.write("lib/lib.go", "package lib // changed\n")
	r.expect("module whole")
	r.passes.setup = "a newer compiler"
	r.expect("module whole")
}

func TestFailedSuiteRunsAgain(t *testing.T) {
	r := newTrial(t)
	r.during = func(s suite) error {
		if s.name == "module" {
			return errors.New("failed")
		}
		return nil
	}
	r.expect("module whole")
	r.expect("module")
}

func TestEditDuringRunProvesNothing(t *testing.T) {
	r := newTrial(t)
	r.during = func(suite) error {
		r.write("lib/lib.go", "package lib // changed\n")
		return nil
	}
	r.expect("module whole")
	r.expect("module whole") // The second suite also ran with the programs from before the edit.
}
