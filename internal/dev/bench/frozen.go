package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/network/backoff"
)

// frozenWorkers suspends the worker of each task in turn, and measures the delay of the next change.
func frozenWorkers(ctx context.Context, e *env, o options) error {
	ctx, cancel := context.WithTimeout(ctx, copyLimit)
	defer cancel()
	var table strings.Builder
	table.WriteString("| route | frozen node | it leads | the copy continues after, s |\n|---|---|---|---|\n")
	for route := range strings.SplitSeq(o.routes, ",") {
		err := withLiveCopy(ctx, e, route, 3, func(ctx context.Context, c *liveCopy) error {
			for range o.rounds {
				for _, role := range []string{"source", "target", "leader"} {
					n, leads, err := c.findNode(ctx, role)
					if err != nil {
						return err
					}
					seconds, err := c.freeze(ctx, n, o.frozenFor)
					if err != nil {
						return err
					}
					fmt.Fprintf(&table, "| %s | %s | %t | %.1f |\n", route, role, leads, seconds)
				}
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s: %w", route, err)
		}
	}
	return show(o, "frozen", heading(ctx)+table.String())
}

// findNode returns the leader, or the worker of the first task of the source or the target.
func (c *liveCopy) findNode(ctx context.Context, role string) (_ *fleet.Node, leads bool, _ error) {
	cluster := fleet.Cluster{Client: c.client}
	if _, err := cluster.WaitRunning(ctx, time.Minute); err != nil {
		return nil, false, err
	}
	info, errInfo := c.client.Cluster(ctx)
	tasks, errTasks := cluster.TasksByWorker(ctx)
	if err := errors.Join(errInfo, errTasks); err != nil {
		return nil, false, err
	}
	for _, n := range c.nodes {
		found := role == "leader" && n.ID == info.Leader
		for _, task := range tasks[n.ID] {
			isSource := strings.Contains(task, ".source.")
			hasRole := role != "leader" && isSource == (role == "source")
			found = found || hasRole && strings.HasSuffix(task, "-0")
		}
		if found {
			return n, n.ID == info.Leader, nil
		}
	}
	return nil, false, fmt.Errorf("no node is the %s: %s", role, tasks)
}

// freeze suspends a node for at least a given time, and returns the longest delay of a change.
func (c *liveCopy) freeze(ctx context.Context, n *fleet.Node, length time.Duration) (float64, error) {
	if err := n.Signal(syscall.SIGSTOP); err != nil {
		return 0, err
	}
	seconds, err := c.longestDelay(ctx, length)
	const rejoinTime = 5 * time.Second
	return seconds, errors.Join(err, n.Signal(syscall.SIGCONT), backoff.Sleep(ctx, rejoinTime))
}

// longestDelay repeats measureDelay for a given time.
func (c *liveCopy) longestDelay(ctx context.Context, length time.Duration) (longest float64, _ error) {
	for began := time.Now(); time.Since(began) < length; {
		seconds, err := c.measureDelay(ctx)
		if err != nil {
			return 0, err
		}
		longest = max(longest, seconds)
	}
	return longest, nil
}
