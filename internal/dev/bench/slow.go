package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// slowCases are the default of -cases.
const slowCases = "go:step:even,go:target:even,python:step:even,python:target:even,typescript:step:even," +
	"typescript:target:even,http:target:even,go:step:tail,go:target:tail,http:target:tail," +
	"go:step:update,go:target:update,http:target:update,go:step:uncapped,go:target:uncapped," +
	"go:step:hang,go:step:compute,go:step:memory"

const (
	callTime = 50 * time.Millisecond
	callsCap = 128
	// computeShare is the part of a core for each worker and its functions, with the load compute.
	computeShare = 0.4
	// smallBacklog is the smaller backlog of the load memory. It fills all buffers.
	smallBacklog  = 50_000
	slowCaseLimit = 3 * time.Minute
)

// slowLoad describes the service and the backlog of a case.
type slowLoad struct {
	// wait is the time of a call, and tail that of each hundredth.
	wait, tail, warmUp time.Duration
	// concurrency is that of one instance. capped makes it the limit of all instances together.
	concurrency int
	capped      bool
	// perSecond is the highest expected rate, which sizes the backlog.
	perSecond int
}

var evenLoad = slowLoad{wait: callTime, warmUp: 3 * time.Second, concurrency: callsCap, capped: true, perSecond: 2600}

var slowLoads = map[string]slowLoad{
	"even": evenLoad, "update": evenLoad, "memory": evenLoad,
	"tail": {
		wait: callTime, tail: 2 * time.Second, warmUp: 3 * time.Second, concurrency: callsCap, capped: true, perSecond: 2600,
	},
	"uncapped": {wait: callTime, warmUp: 5 * time.Second, concurrency: 500, perSecond: 30_000},
	"hang":     {wait: time.Hour, concurrency: callsCap, capped: true, perSecond: 500},
	"compute":  {warmUp: 10 * time.Second, concurrency: 1, perSecond: 500},
}

// slowCase names a handler, its place in the pipeline, and a load.
type slowCase struct{ handler, place, load string }

func parseSlowCase(name string) (c slowCase, err error) {
	if parts := strings.Split(name, ":"); len(parts) == 3 {
		c = slowCase{parts[0], parts[1], parts[2]}
	}
	handlers := map[string][]string{
		"step": {"go", "python", "typescript"}, "target": {"go", "python", "typescript", "http"},
	}
	_, known := slowLoads[c.load]
	needsGo := c.load == "compute" || c.load == "uncapped" && c.handler == "http"
	exists := known && slices.Contains(handlers[c.place], c.handler)
	if !exists || needsGo && c.handler != "go" {
		return c, fmt.Errorf("-cases: there is no case %q; see -help", name)
	}
	return c, nil
}

// slowResult has the figures of one case and round. A figure that was not measured is 0.
type slowResult struct {
	Case  string `json:"case"`
	Round int    `json:"round"`
	// Figure is in changes per second, and Baseline is that of a plain loop. With the load compute, they
	// are the rates of three workers and of one. With memory, they are MB with each backlog.
	Figure   float64 `json:"figure"`
	Baseline float64 `json:"baseline"`
	InFlight int     `json:"peak_calls_in_flight"`
	// MeanInFlight is counted at the service. Unlike a rate, it shows the time in which calls are
	// missing.
	MeanInFlight float64 `json:"mean_calls_in_flight"`
	// First is measured right after the backlog's last commit, and Later after the rate.
	First delays `json:"first_delays"`
	Later delays `json:"later_delays"`
}

// slowBench measures functions that wait or compute.
type slowBench struct {
	*env
	length time.Duration
	// cluster has three workers without limits. It is nil while no case needs it.
	cluster *system
	// baselines has the plain loops of the current round.
	baselines map[plainLoop]float64
}

type plainLoop struct {
	handler string
	load    slowLoad
}

func slowFunctions(ctx context.Context, e *env, o options) (err error) {
	names, cases := strings.Split(o.cases, ","), map[string]slowCase{}
	for _, name := range names {
		cases[name], err = parseSlowCase(name)
		if err != nil {
			return err
		}
	}
	b := &slowBench{env: e, length: time.Duration(o.slowSeconds) * time.Second}
	defer func() { err = errors.Join(err, b.stopCluster()) }()
	if err := runProgram(ctx, "go", "build", "-o", b.command("go")[0], b.handlers()); err != nil {
		return err
	}
	if strings.Contains(o.cases, "typescript") {
		sdk := filepath.Join(e.top, "sdk/typescript")
		if err := runProgram(ctx, filepath.Join(sdk, "node_modules/.bin/tsc"), "-p", sdk); err != nil {
			return fmt.Errorf("cannot build the SDK, which needs make node: %w", err)
		}
	}
	var results []slowResult
	for round := 1; round <= o.rounds; round++ {
		b.baselines = map[plainLoop]float64{}
		for _, name := range names {
			r, err := b.measure(ctx, cases[name])
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			r.Case, r.Round = name, round
			results = append(results, r)
			if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
				return err
			}
		}
	}
	sizes := fmt.Sprintf("Rounds: %d, of %v a case. ", o.rounds, b.length)
	return show(o, "slow", sizes+heading(ctx)+slowTable(names, results))
}

func runProgram(ctx context.Context, program string, args ...string) error {
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, args[0], err, out)
	}
	return nil
}

func (b *slowBench) handlers() string { return filepath.Join(b.top, "internal/dev/bench/handlers") }
func (b *slowBench) pythonPath() string {
	return "PYTHONPATH=" + filepath.Join(b.top, "sdk/python/src")
}

// command returns the program of a handler, without the service's URL.
func (b *slowBench) command(handler string) []string {
	switch handler {
	case "python":
		return []string{testPython(b.top), filepath.Join(b.handlers(), "service.py")}
	case "typescript":
		return []string{"node", filepath.Join(b.handlers(), "service.mjs")}
	}
	return []string{filepath.Join(b.dir, "slow-handler")}
}

func (b *slowBench) stopCluster() error {
	running := b.cluster
	if running == nil {
		return nil
	}
	b.cluster = nil
	return running.stop()
}

func (b *slowBench) measure(ctx context.Context, c slowCase) (r slowResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, slowCaseLimit)
	defer cancel()
	load := slowLoads[c.load]
	changes := load.perSecond * int((load.warmUp+b.length).Seconds()+2)
	switch c.load {
	case "compute":
		limit := cpuLimit{share: computeShare, withFunctions: true}
		return b.compare(ctx, c, limit, [2]int{1, 3}, [2]int{changes, changes})
	case "memory":
		return b.compare(ctx, c, cpuLimit{}, [2]int{1, 1}, [2]int{smallBacklog, 10 * smallBacklog})
	}
	if b.cluster == nil {
		b.cluster, err = b.startFleet(ctx, 3, cpuLimit{})
		if err != nil {
			return r, err
		}
	}
	if r, err = b.runPipeline(ctx, b.cluster, c, changes); err != nil || c.load == "hang" {
		return r, err
	}
	if !load.capped {
		load.concurrency = r.InFlight
	}
	r.Baseline, err = b.runPlainLoop(ctx, plainLoop{strings.Replace(c.handler, "http", "go", 1), load})
	return r, err
}

// compare runs a case on two new clusters. The first one gives the baseline.
func (b *slowBench) compare(
	ctx context.Context, c slowCase, limit cpuLimit, workers, changes [2]int,
) (r slowResult, err error) {
	err = b.stopCluster()
	for i := 0; i < len(workers) && err == nil; i++ {
		var s *system
		if s, err = b.startFleet(ctx, workers[i], limit); err != nil {
			break
		}
		baseline := r.Figure
		r, err = b.runPipeline(ctx, s, c, changes[i])
		r.Baseline, err = baseline, errors.Join(err, s.stop())
	}
	return r, err
}

// runPlainLoop returns the rate of a handler outside Millrace.
func (b *slowBench) runPlainLoop(ctx context.Context, loop plainLoop) (rate float64, err error) {
	if rate, known := b.baselines[loop]; known {
		return rate, nil
	}
	load := loop.load
	load.warmUp = time.Second + load.tail
	service := newSlowService(load)
	defer service.close()
	args := append(b.command(loop.handler), service.URL)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), b.pythonPath(), "PLAIN_LOOP=1", "CONCURRENCY="+strconv.Itoa(load.concurrency))
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	got, err := service.rate(ctx, b.length, math.MaxInt)
	b.baselines[loop] = got.perSecond
	_ = cmd.Process.Kill()
	if ended := cmd.Wait(); cmd.ProcessState.Exited() {
		err = errors.Join(errors.New("the plain loop has ended early"), ended)
	}
	return b.baselines[loop], err
}

func slowTable(names []string, results []slowResult) string {
	columns := []func(slowResult) float64{
		func(r slowResult) float64 { return r.Figure },
		func(r slowResult) float64 { return r.Baseline },
		func(r slowResult) float64 { return 100 * r.Figure / r.Baseline },
		func(r slowResult) float64 { return float64(r.InFlight) },
		func(r slowResult) float64 { return r.MeanInFlight },
		func(r slowResult) float64 { return r.First.Table },
		func(r slowResult) float64 { return r.Later.Table },
		func(r slowResult) float64 { return r.First.Slot },
		func(r slowResult) float64 { return r.Later.Slot },
	}
	var b strings.Builder
	b.WriteString("| case | changes/s (`memory`: MB) | baseline | % of it | most calls in flight | mean " +
		"| other table, s | later | slot, s | later |\n" + strings.Repeat("|---", len(columns)+1) + "|\n")
	for _, name := range names {
		fmt.Fprintf(&b, "| `%s` |", name)
		for _, figure := range columns {
			var values []float64
			for _, r := range results {
				if v := figure(r); r.Case == name && v > 0 && !math.IsInf(v, 0) {
					values = append(values, v)
				}
			}
			slices.Sort(values)
			fmt.Fprintf(&b, " %s |", spread(values))
		}
		b.WriteString("\n")
	}
	return b.String()
}
