package worker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/connectors"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/runner"
)

// A task may end the process at once: the next process must read it from the journal as soon as begin has returned.
func TestJournalHasTasksBeforeTheyRun(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "running.json")
	j := newJournal(path, "first", slog.New(slog.DiscardHandler))
	const tasks = 200
	var begun sync.WaitGroup
	for n := range tasks {
		begun.Go(func() {
			k := unitKey{connector: fmt.Sprintf("c%d", n), task: 0}
			j.begin(k)
			found := false
			for _, u := range newJournal(path, "next", j.log).death("it crashed").GetUnits() {
				found = found || u.Connector == k.connector
			}
			if !found {
				t.Errorf("%s runs and is not in the journal", k.connector)
			}
		})
	}
	begun.Wait()
	if n := len(newJournal(path, "next", j.log).death("it crashed").GetUnits()); n != tasks {
		t.Errorf("%d tasks in the journal instead of %d", n, tasks)
	}
}

// I9: a crash is blamed on the suspect that has started last, however long that one needed to start.
func TestCrashIsBlamedOnTheRightSuspect(t *testing.T) {
	t.Parallel()
	const slowStart = 2 * suspectGap
	for name, failsFirst := range map[string]bool{"a slow start": false, "a slow start after a failed one": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path, log := filepath.Join(t.TempDir(), "running.json"), slog.New(slog.DiscardHandler)
				w := &Worker{journal: newJournal(path, "first", log)}
				ctx, cancel := context.WithCancel(t.Context())
				var units sync.WaitGroup
				defer units.Wait()
				defer cancel()
				started := make(chan string, 2)
				suspect := func(name string, start func() error) {
					u := &runner.Unit{
						Connector: name, Gate: &runner.Gate{}, Progress: runner.NewProgress(), Logger: log,
						Report: func(*clusterv1.UnitStatus) {}, Policy: policyOf(nil, time.Second),
					}
					attempt := func(ctx context.Context, live *runner.Live) error {
						if err := start(); err != nil {
							return err
						}
						live.Started()
						started <- name
						<-ctx.Done()
						return ctx.Err()
					}
					a := &clusterv1.Assignment{Suspected: true}
					units.Go(func() { u.Run(ctx, w.permitted(unitKey{connector: name}, a, attempt)) })
					synctest.Wait()
				}
				suspect("slow", func() error {
					if failsFirst {
						failsFirst = false
						return connectors.Retriable(errors.New("the database is down"))
					}
					time.Sleep(slowStart)
					return nil
				})
				suspect("quick", func() error { return nil })
				var last time.Time
				for range 2 {
					name := <-started
					if gap := time.Since(last); gap < suspectGap {
						t.Errorf("%s started %v after the other suspect", name, gap)
					}
					last = time.Now()
					blamed := newJournal(path, "next", log).death("it crashed").GetAlone().GetConnector()
					if blamed != name {
						t.Errorf("a crash right after the start of %s is blamed on %q", name, blamed)
					}
				}
			})
		})
	}
}
