package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

func build(ctx context.Context, t tree) error {
	return execute(ctx, t, suite{targets: []string{"build prepare"}})
}

// execute runs the make targets of a suite, and then its tests.
func execute(ctx context.Context, t tree, s suite) error {
	for _, arguments := range s.targets {
		cmd := exec.CommandContext(ctx, "make", strings.Fields("--no-print-directory "+arguments)...)
		cmd.Dir, cmd.Stdout, cmd.Stderr = t.root, os.Stdout, os.Stderr
		cmd.Env = s.environment()
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("make %s: %w", arguments, err)
		}
	}
	var failures []error
	for _, run := range planRuns(t, s, allSuites()) {
		failures = append(failures, run.execute(ctx, t, s))
	}
	return errors.Join(failures...)
}

// environment returns the variables for a suite's commands. The options of the calling make must not
// select tests or hide failures.
func (s suite) environment() []string {
	return slices.Concat(os.Environ(), []string{"MAKEFLAGS=", "RUN=", "RACE="}, s.env)
}

// moduleRun has the tests of a suite in one Go module.
type moduleRun struct {
	module  string
	filters map[string]filter // by the package's folder
	raced   []string
}

// planRuns returns a run for each module in which a suite has tests.
func planRuns(t tree, s suite, suites []suite) []*moduleRun {
	var runs []*moduleRun
	for _, folder := range slices.Sorted(maps.Keys(t.testFiles())) {
		raced := s.raced.namesIn(folder)
		names := slices.Concat(s.tests.namesIn(folder), raced)
		if len(names) == 0 {
			continue
		}
		module := t.moduleOf(folder)
		i := slices.IndexFunc(runs, func(r *moduleRun) bool { return r.module == module })
		if i < 0 {
			i = len(runs)
			runs = append(runs, &moduleRun{module: module, filters: map[string]filter{}})
		}
		runs[i].filters[folder] = newFilter(names, folder, suites)
		if len(raced) > 0 {
			runs[i].raced = append(runs[i].raced, folder)
		}
	}
	return runs
}

// execute runs the tests with make test-go, on fresh servers.
func (r *moduleRun) execute(ctx context.Context, t tree, s suite) error {
	dir := filepath.Join(os.Getenv("MILLRACE_CACHE"), "suites")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	base := filepath.Join(dir, s.name)
	if r.module != "." {
		base += "-" + filepath.Base(r.module)
	}
	var packages, raced []string
	var lines strings.Builder
	for _, folder := range slices.Sorted(maps.Keys(r.filters)) {
		f := r.filters[folder]
		packages = append(packages, modulePath+"/"+folder)
		fmt.Fprintf(&lines, "%s/%s\t%s\t%s\n", modulePath, folder, goPattern(f.run), goPattern(f.skip))
	}
	for _, folder := range r.raced {
		raced = append(raced, regexp.QuoteMeta(modulePath+"/"+folder))
	}
	if err := os.WriteFile(base+".selection", []byte(lines.String()), 0o644); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, t.path("internal/dev/testkit/servers/servers"), "run",
		"make", "--no-print-directory", "test-go",
		"IN="+r.module, "PKG="+strings.Join(packages, " "), "TIMES="+base+".tsv")
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.root, os.Stdout, os.Stderr
	cmd.Env = slices.Concat(s.environment(), []string{
		"SELECTION=" + base + ".selection", "RACED=^(" + strings.Join(raced, "|") + ")$",
		"MILLRACE_BIN=" + t.path("bin/millrace"),
	})
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("the tests: %w", err)
	}
	times, err := os.ReadFile(base + ".tsv")
	if err != nil {
		return err
	}
	return r.requirePassed(string(times))
}

// requirePassed fails if a named test was skipped or did not run, as after a rename. times is the
// file that internal/dev/testkit/report writes.
func (r *moduleRun) requirePassed(times string) error {
	passed := map[string][]string{}
	for line := range strings.Lines(times) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if len(fields) == 5 && fields[4] == "pass" {
			folder := strings.TrimPrefix(fields[2], modulePath+"/")
			passed[folder] = append(passed[folder], fields[3])
		}
	}
	var failures []error
	for _, folder := range slices.Sorted(maps.Keys(r.filters)) {
		for _, name := range r.filters[folder].run {
			if len(name) > 0 && !slices.ContainsFunc(passed[folder], name.matches) {
				failures = append(failures, fmt.Errorf("%s in %s was skipped or does not exist", name, folder))
			}
		}
	}
	return errors.Join(failures...)
}
