package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"
	"time"
)

// shardTimeMax is the time that a shard may take on two cores. A longer one should be split.
const shardTimeMax = 20 * time.Minute

// runner runs suites one after the other, and records those that pass.
type runner struct {
	root   string
	passes passes
	out    io.Writer
	// build makes the programs and downloads that all suites share.
	build   func(context.Context, tree) error
	execute func(context.Context, tree, suite) error
}

func newRunner(ctx context.Context, root string) (runner, error) {
	p, err := openPasses(ctx)
	return runner{root: root, passes: p, out: os.Stdout, build: build, execute: execute}, err
}

// runAll runs all suites even if some fail, and prints a table of the results. It skips a suite that
// has passed with the same inputs, if maySkip allows that.
func (r runner) runAll(ctx context.Context, suites []suite, maySkip func(suite) bool) error {
	t, built, err := r.hashInputs(ctx, nil)
	if err != nil {
		return err
	}
	if err := r.build(ctx, t); err != nil {
		return err
	}
	var summary strings.Builder
	var failed []string
	table := tabwriter.NewWriter(&summary, 0, 0, 2, ' ', 0)
	for _, s := range suites {
		began := time.Now()
		skipped, err := r.run(ctx, s, maySkip(s), built)
		took := time.Since(began)
		result := "passed"
		switch {
		case err != nil:
			fmt.Fprintf(r.out, "suites: %s failed: %v\n", s.name, err)
			result = "FAILED"
			failed = append(failed, s.name)
		case skipped:
			result = "skipped: it has passed with the same inputs"
		case took > shardTimeMax:
			result = "passed; split it if it also takes this long with warm caches"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\n", s.name, took.Round(time.Second), result)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(r.out, "\n%s", &summary)
	if len(failed) > 0 {
		return fmt.Errorf("failed: %s; make slow SHARD=NAME repeats one", strings.Join(failed, ", "))
	}
	return nil
}

// run runs one suite. built is the hash of the working tree that the programs were built from.
func (r runner) run(ctx context.Context, s suite, maySkip bool, built string) (skipped bool, err error) {
	t, inputs, err := r.hashInputs(ctx, s.inputs)
	if err != nil {
		return false, err
	}
	if maySkip && r.passes.has(s.name, inputs) {
		return true, nil
	}
	// A failure or an interruption cancels an earlier pass.
	if err := r.passes.remove(s.name, inputs); err != nil {
		return false, err
	}
	fmt.Fprintf(r.out, "\nsuites: running %s (%s)\n", s.name, s.subject)
	if err := r.execute(ctx, t, s); err != nil {
		return false, err
	}
	_, now, err := r.hashInputs(ctx, nil)
	if err != nil {
		return false, err
	}
	if now != built {
		fmt.Fprintf(r.out, "suites: files have changed since the build, so the pass of %s is not recorded\n", s.name)
		return false, nil
	}
	return false, r.passes.add(s.name, inputs)
}

func (r runner) hashInputs(ctx context.Context, inputs []string) (tree, string, error) {
	t, err := readTree(ctx, r.root)
	if err != nil {
		return tree{}, "", err
	}
	hash, err := t.hash(ctx, inputs)
	return t, hash, err
}
