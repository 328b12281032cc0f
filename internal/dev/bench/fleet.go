package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/network/backoff"
)

const (
	// workerShare is the part of a core that each worker may use. Database and broker get the rest of the machine.
	workerShare = 0.15
	// throttleStep is the time between two looks at a worker's processor time.
	throttleStep = 10 * time.Millisecond
)

// fleetLoads compares the first load of 10 tables on one worker and on three.
func fleetLoads(ctx context.Context, e *env, o options) error {
	o.transactions = 0
	if err := warmBroker(ctx, e, o); err != nil {
		return err
	}
	var table strings.Builder
	table.WriteString("| system | one worker, s | three workers, s | rate of three |\n|---|---|---|---|\n")
	for _, name := range []string{asPipeline, asGo, asSource} {
		seconds, order := map[int][]float64{}, []int{1, 3}
		var ratios []float64
		for round := range o.rounds {
			for _, workers := range order {
				limited := *e
				limited.workers = workers
				r := copied{Route: "postgres-postgres", System: name, Tables: 10, Round: round + 1}
				if err := errors.Join(r.run(ctx, &limited, o), json.NewEncoder(os.Stdout).Encode(r)); err != nil {
					return fmt.Errorf("%s on %d workers: %w", name, workers, err)
				}
				seconds[workers] = append(seconds[workers], r.Load.Seconds)
			}
			ratios = append(ratios, seconds[1][round]/seconds[3][round])
			slices.Reverse(order)
		}
		cell := func(v []float64) string { return spread(slices.Sorted(slices.Values(v))) }
		fmt.Fprintf(&table, "| `%s` | %s | %s | %s × |\n", name, cell(seconds[1]), cell(seconds[3]), cell(ratios))
	}
	return show(o, "fleet", fmt.Sprintf("%d rows. ", o.copyRows())+heading(ctx)+table.String())
}

// cpuLimit is the part of a core that a worker may use, alone or with its functions. 0 is no limit.
type cpuLimit struct {
	share         float64
	withFunctions bool
	// begins delays the limit until it is closed. It may be nil.
	begins <-chan struct{}
}

// startFleet starts a coordinator, and workers that get their limit once they have started.
func (e *env) startFleet(ctx context.Context, workers int, limit cpuLimit) (*system, error) {
	dir := filepath.Join(e.dir, strconv.FormatInt(time.Now().UnixNano(), 10))
	f := &fleet.Fleet{Bin: e.bin, Dir: dir, Args: []string{"--brokers", e.brokers}}
	err := startNode(ctx, f, "coordinator", "--roles", "coordinator")
	for i, profile := 0, e.profile; i < workers && err == nil; i, profile = i+1, "" {
		err = startNode(ctx, f, fmt.Sprint("worker", i), "--roles", "worker", "--profile", profile)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	limited, release := context.WithCancel(ctx)
	var throttles sync.WaitGroup
	failures := make([]error, workers)
	for i, n := range f.Nodes[1:] {
		if limit.share > 0 {
			throttles.Go(func() { failures[i] = throttle(limited, n, limit) })
		}
	}
	return &system{name: "Millrace", url: f.Nodes[0].REST, pid: f.Nodes[1].PID(), stop: func() error {
		release()
		throttles.Wait()
		f.Close()
		return errors.Join(append(failures, os.RemoveAll(dir))...)
	}}, nil
}

func startNode(ctx context.Context, f *fleet.Fleet, id string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	n, err := f.Add(id, args...)
	if err == nil {
		err = n.Start()
	}
	if err != nil {
		return err
	}
	return n.WaitReady(ctx)
}

// throttle suspends a node while it has used more than its share. Unlike a cgroup, that needs no root. As with a
// cgroup's quota, a node can save the share of at most 100 ms.
func throttle(ctx context.Context, n *fleet.Node, limit cpuLimit) error {
	if limit.begins != nil {
		select {
		case <-limit.begins:
		case <-ctx.Done():
			return nil
		}
	}
	var credit time.Duration
	_, atStart, err := usageOf(n.PID())
	used := map[int]time.Duration{n.PID(): atStart}
	for last, ends := time.Now(), false; err == nil && !ends; {
		ends = backoff.Sleep(ctx, throttleStep) != nil
		pids, now := []int{n.PID()}, time.Now()
		for i := 0; i < len(pids); i++ {
			if _, total, err := usageOf(pids[i]); err == nil { // a function may have ended
				credit, used[pids[i]] = credit-(total-used[pids[i]]), total
			}
			if limit.withFunctions {
				pids = append(pids, childrenOf(pids[i])...)
			}
		}
		credit += time.Duration(limit.share * float64(now.Sub(last)))
		credit, last = min(credit, time.Duration(limit.share*100*1e6)), now
		signal := syscall.SIGCONT
		if credit < 0 && !ends {
			signal = syscall.SIGSTOP
		}
		for _, pid := range pids[1:] {
			_ = syscall.Kill(pid, signal)
		}
		err = n.Signal(signal)
	}
	return err
}
