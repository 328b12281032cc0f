package loglevel_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/telemetry/loglevel"
)

func TestLevelsTakeEffect(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	levels := loglevel.New(slog.LevelInfo)
	root := slog.New(levels.Handler(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.Level(-1000)}))).With("node", "n")
	worker := root.With("component", "worker")
	orders := worker.With("connector", "orders", "epoch", 3)
	said := func(l *slog.Logger) bool {
		out.Reset()
		l.Debug("x")
		return strings.Contains(out.String(), "msg=x")
	}
	if said(root) || said(orders) {
		t.Error("debug is written at info")
	}
	if got := fmt.Sprint(levels.Set("worker.orders", slog.LevelDebug)); got != "[worker.orders]" {
		t.Errorf("changed %s", got)
	}
	if !said(orders) || said(worker) {
		t.Error("the level of one connector is not its own")
	}
	if got := fmt.Sprint(levels.Set("worker", slog.LevelDebug)); got != "[worker]" {
		t.Errorf("changed %s, want only what had another level", got)
	}
	if late := worker.With("connector", "late"); !said(late) {
		t.Error("a logger made later does not have its parent's level")
	}
	if s, ok := levels.Get("worker"); !ok || s.Level != "DEBUG" || s.ModifiedMS == 0 {
		t.Errorf("worker: %+v", s)
	}
	if s, _ := levels.Get("worker.late"); s.Level != "DEBUG" || s.ModifiedMS != 0 {
		t.Errorf("worker.late: %+v", s)
	}
	levels.Set(loglevel.Root, loglevel.Off)
	if said(orders) || len(levels.All()) != 0 {
		t.Error("root stands for all")
	}
	if _, ok := levels.Get("worker.nope"); ok {
		t.Error("a logger that never was is there")
	}
	if got := fmt.Sprint(levels.Set("a.b", loglevel.Off), levels.Set("a.b", loglevel.Off)); got != "[a.b] []" {
		t.Errorf("a name that is set counts as changed once: %s", got)
	}
}

// The list of loggers has no connectors that are gone, and one that comes back has the level that it was given.
func TestRelease(t *testing.T) {
	t.Parallel()
	levels := loglevel.New(slog.LevelInfo)
	worker := slog.New(levels.Handler(slog.DiscardHandler)).With("component", "worker")
	listed := func() string { return fmt.Sprint(slices.Sorted(maps.Keys(levels.All()))) }
	first, second, other := worker.With(
		"connector",
		"a",
	), worker.With("connector", "a").With("task", 0), worker.With("connector", "b")
	levels.Set("worker.b", slog.LevelDebug)
	loglevel.Release(first)
	if got := listed(); got != "[root worker worker.a worker.b]" {
		t.Errorf("one unit of a is left: %s", got)
	}
	loglevel.Release(second)
	loglevel.Release(other)
	if got := listed(); got != "[root worker]" {
		t.Errorf("all are gone: %s", got)
	}
	if _, ok := levels.Get("worker.b"); ok {
		t.Error("worker.b is there")
	}
	if again := worker.With("connector", "b"); !again.Enabled(t.Context(), slog.LevelDebug) ||
		listed() != "[root worker worker.b]" {
		t.Errorf("b has come back: %s", listed())
	}
	loglevel.Release(slog.New(slog.DiscardHandler)) // which has no levels
}
