// Command suites runs the tests that make test leaves out: the gate, which CI runs, and the slow
// shards. The Makefile calls it in the repository's root.
//
//	suites gate      runs the suites of the gate
//	suites list      prints the shards
//	suites run NAME  runs one shard, or one suite of the gate
//	suites all       runs the gate and the shards that have not yet passed on this working tree
//
// gate.go and shards.go assign the tests.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"text/tabwriter"
)

func main() {
	if err := runCommand(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "suites:", err)
		os.Exit(1)
	}
}

func runCommand(ctx context.Context, args []string) error {
	if slices.Equal(args, []string{"list"}) {
		return listShards(os.Stdout)
	}
	r, err := newRunner(ctx, ".")
	if err != nil {
		return err
	}
	switch {
	case slices.Equal(args, []string{"gate"}):
		// Only a suite that declares its inputs may be skipped.
		return r.runAll(ctx, gate, func(s suite) bool { return len(s.inputs) > 0 })
	case slices.Equal(args, []string{"all"}):
		return r.runAll(ctx, allSuites(), func(suite) bool { return true })
	case len(args) == 2 && args[0] == "run":
		suites := slices.DeleteFunc(allSuites(), func(s suite) bool { return s.name != args[1] })
		if len(suites) == 0 {
			return fmt.Errorf("there is no shard %q; make slow-shards lists the names for SHARD=NAME", args[1])
		}
		return r.runAll(ctx, suites, func(suite) bool { return false })
	}
	return errors.New("usage: suites gate | list | run NAME | all")
}

func listShards(out io.Writer) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, s := range shards {
		fmt.Fprintf(table, "%s\t%s\n", s.name, s.subject)
	}
	return table.Flush()
}
