package main

import (
	"context"
	_ "embed" // the pipeline's file
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

//go:embed shop.yaml.tmpl
var pipelineTemplate string

// The names of the pipeline and its function, as in the template.
const pipelineName, functionName = "shop", "ship"

// story has the steps of the demo. Each step prints its result after it has checked it.
type story struct {
	dir     string
	shop    source
	cluster *cluster
	service *service
}

// tell runs all steps. The shop writes for at least the given time.
func (s *story) tell(ctx context.Context, length time.Duration) error {
	if err := s.createPipeline(ctx); err != nil {
		return err
	}
	err := s.whileWriting(ctx, func(ctx context.Context) error {
		steps := []func(context.Context) error{s.scaleOut, s.changeSchema, s.killNode}
		next := time.Now()
		for _, step := range steps {
			if err := step(ctx); err != nil {
				return err
			}
			next = next.Add(length / time.Duration(len(steps)))
			if err := sleep(ctx, time.Until(next)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.compare(ctx)
}

// whileWriting runs do while the shop changes its orders. A failed writer cancels do.
func (s *story) whileWriting(ctx context.Context, do func(context.Context) error) error {
	ctx, stop := context.WithCancel(ctx)
	written := make(chan error, 1)
	go func() {
		written <- s.shop.Write(ctx, changesPerSecond)
		stop()
	}()
	err := do(ctx)
	stop()
	return errors.Join(<-written, err)
}

func (s *story) auditDir() string { return filepath.Join(s.dir, "audit") }

func pathURL(scheme, path string) string { return (&url.URL{Scheme: scheme, Path: path}).String() }

func (s *story) createPipeline(ctx context.Context) error {
	title("One pipeline masks personal data, and feeds a copy, a function and an audit log")
	from, to := s.shop.endpoints()
	urls := strings.NewReplacer("{SOURCE}", from, "{COPY}", to, "{AUDIT}", pathURL("audit", s.auditDir()))
	text := urls.Replace(pipelineTemplate)
	if err := os.WriteFile(filepath.Join(s.dir, "shop.yaml"), []byte(text), 0o600); err != nil {
		return err
	}
	say("$ cat shop.yaml")
	for line := range strings.Lines(text) {
		fmt.Print("    ", line)
	}
	say("With protect, a row waits if its e-mail address or phone number would leave the source unchanged.")
	for _, command := range []string{
		"function deploy ship --file bin/ship --max auto --idle-timeout 3s --env SERVICE=" + s.service.URL,
		"apply -f shop.yaml",
		"pipeline wait shop",
	} {
		if err := s.cluster.runCommand(ctx, command); err != nil {
			return err
		}
	}
	copied, err := checkCopy(ctx, s.shop)
	if err != nil {
		return err
	}
	say("The first load is complete: the copy has %d masked rows.", len(copied))
	return s.cluster.awaitNoInstances(ctx)
}

func (s *story) scaleOut(ctx context.Context) error {
	title("Orders start to change, and the function scales from zero")
	say("For each change, the function (deploy/demo/ship) waits %d ms for a service.", serviceDelay.Milliseconds())
	const columns = "%6v %9v   %s"
	say(columns, "second", "backlog", "instances")
	say(columns, 0, 0, "none") // createPipeline has waited for that.
	began, shown := time.Now(), 0
	err := await(ctx, "calls from all nodes", func() error {
		// On a busy machine, the shop may write too little to need three nodes.
		if time.Since(began) > 10*time.Second && !s.service.slow.Swap(true) {
			say("To raise the backlog, the service takes %v for a while.", slowServiceDelay)
		}
		load, err := s.cluster.functionLoad(ctx)
		if err != nil {
			return err
		}
		var places []string
		for _, node := range slices.Sorted(maps.Keys(load.Instances)) {
			places = append(places, fmt.Sprintf("%d on %s", load.Instances[node], node))
		}
		if len(places) > shown {
			shown = len(places)
			say(columns, fmt.Sprintf("%.1f", time.Since(began).Seconds()), load.Backlog, strings.Join(places, ", "))
		}
		if callers := s.service.callerCount(); min(shown, callers) < len(s.cluster.Nodes) {
			return fmt.Errorf("%d nodes have called; the function reports %+v", callers, load)
		}
		return nil
	})
	if err != nil {
		return err
	}
	s.service.slow.Store(false)
	say("The service gets calls from all three nodes.")
	return s.showMetering(ctx)
}

// showMetering must run before the kill, because the counts start again when a task moves.
func (s *story) showMetering(ctx context.Context) error {
	before, _ := s.service.callCounts()
	return await(ctx, "the function's metering", func() error {
		used, err := s.cluster.functionUsage(ctx)
		if err != nil {
			return err
		}
		served, repeated := s.service.callCounts()
		if metered := int(used.RecordsIn); metered < before || metered > served+repeated {
			return fmt.Errorf("it counts %d changes, expected %d to %d", metered, before, served+repeated)
		}
		say("Metered so far: %d changes, %.0f s in calls, %.2f s of processor time, %.2f GB-seconds of memory.",
			used.RecordsIn, used.BusySeconds, used.CPUSeconds, used.GigabyteSeconds)
		return nil
	})
}

func (s *story) changeSchema(ctx context.Context) error {
	title("The shop changes its schema")
	return s.shop.changeSchema(ctx)
}

func (s *story) killNode(ctx context.Context) error {
	title("A node dies")
	victim, tasks, err := s.cluster.chooseVictim(ctx)
	if err != nil {
		return err
	}
	say("$ kill -9 %d    # %s, with %d of the pipeline's %d tasks",
		victim.PID(), victim.ID, len(tasks[victim.ID]), tasks.Running())
	victim.Kill()
	began := time.Now()
	if err := s.cluster.awaitTakeover(ctx, victim.ID, tasks.Running()); err != nil {
		return err
	}
	say("After %.1f s, the other two nodes run all tasks.", time.Since(began).Seconds())
	if err := startNode(ctx, victim); err != nil {
		return err
	}
	say("The demo has started %s again.", victim.ID)
	return nil
}

func (s *story) compare(ctx context.Context) error {
	title("The shop stops after %d changes, and the demo compares each target with it", s.shop.Changes())
	// The checks do not retry: after pipeline wait, each target must be complete.
	for _, command := range []string{"pipeline wait shop", "verify audit ./audit"} {
		if err := s.cluster.runCommand(ctx, command); err != nil {
			return err
		}
	}
	copied, err := checkCopy(ctx, s.shop)
	if err != nil {
		return err
	}
	say("copy      all %d rows equal the shop's masked rows, with the new schema", len(copied))

	history := s.shop.History()
	if err := checkEvents("the service", history, initialOrders, s.service.servedEvents()); err != nil {
		return err
	}
	served, repeated := s.service.callCounts()
	say("shipping  the service got all %d changes in order; it recognized %d repeated calls", served, repeated)

	logged, err := readAuditLog(s.auditDir())
	if err != nil {
		return err
	}
	if err := checkEvents("the audit log", history, 0, logged); err != nil {
		return err
	}
	say("audit     the log has all %d changes once and in order, in an intact hash chain", len(logged)-initialOrders)
	say("mask      no target got an e-mail address or a phone number; both columns are protected")

	if err := s.cluster.awaitNoInstances(ctx); err != nil {
		return err
	}
	say("The function is back at zero instances.")
	fmt.Println("\nequal")
	return nil
}

// linger keeps the shop changing for --then and --stay.
func (s *story) linger(ctx context.Context, o options) error {
	if o.then == "" && !o.stay {
		return nil
	}
	return s.whileWriting(ctx, func(ctx context.Context) error {
		if o.then != "" {
			cmd := exec.CommandContext(ctx, "sh", "-c", o.then)
			cmd.Env = append(os.Environ(), "CONSOLE_URL="+s.cluster.consoleURL())
			cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
			if err := cmd.Run(); err != nil {
				return fmt.Errorf("%s: %w", o.then, err)
			}
		}
		if o.stay {
			title("The demo keeps running until Ctrl-C. Open %s", s.cluster.consoleURL())
			<-ctx.Done()
		}
		return nil
	})
}
