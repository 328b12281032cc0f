package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// busyEvents are the log messages for the columns of the table.
var busyEvents = []string{"msg=starting ", "task failed", "the lease has expired", "leadership lost"}

// busyMachine counts the disruptions of one node and of three beside busy processes.
func busyMachine(ctx context.Context, e *env, o options) error {
	ctx, cancel := context.WithTimeout(ctx, 2*o.busyFor+copyLimit)
	defer cancel()
	var table strings.Builder
	table.WriteString("| nodes | task starts | task failures | lost leases | lost leaderships | longest delay, s |\n" +
		"|---|---|---|---|---|---|\n")
	for _, nodes := range []int{1, 3} {
		err := withLiveCopy(ctx, e, "postgres-postgres", nodes, func(ctx context.Context, c *liveCopy) error {
			before := map[string]int{}
			for _, event := range busyEvents {
				before[event] = c.countLogged(event)
			}
			seconds, err := c.delayBesideBusy(ctx, o.busyProcesses, o.busyFor)
			fmt.Fprintf(&table, "| %d |", nodes)
			for _, event := range busyEvents {
				fmt.Fprintf(&table, " %d |", c.countLogged(event)-before[event])
			}
			fmt.Fprintf(&table, " %.1f |\n", seconds)
			return err
		})
		if err != nil {
			return fmt.Errorf("%d nodes: %w", nodes, err)
		}
	}
	load := fmt.Sprintf("%d busy processes for %v. ", o.busyProcesses, o.busyFor)
	return show(o, "busy", load+heading(ctx)+table.String())
}

// delayBesideBusy is longestDelay beside processes that compute for the same time.
func (c *liveCopy) delayBesideBusy(ctx context.Context, processes int, length time.Duration) (float64, error) {
	var running sync.WaitGroup
	defer running.Wait()
	busy, stop := context.WithTimeout(ctx, length)
	defer stop()
	for range processes {
		cmd := exec.CommandContext(busy, "sh", "-c", "while :; do :; done")
		fleet.DieWithParent(cmd)
		if err := cmd.Start(); err != nil {
			return 0, err
		}
		running.Go(func() { _ = cmd.Wait() })
	}
	return c.longestDelay(ctx, length)
}
