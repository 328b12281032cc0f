package pipelinecheck

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

const (
	// The pause between two polls is one part in pollShare of the wait so far, from pollFirst up to
	// pollEvery. An application may be waiting.
	pollFirst, pollEvery = 10 * time.Millisecond, 200 * time.Millisecond
	pollShare            = 20
	// signalEvery repeats a sync signal, because a restarted task forgets it.
	signalEvery = 5 * time.Second
	// troubleMax is how long a wait tolerates a connector that fails, retries or has no worker.
	troubleMax = time.Minute
)

// tables returns the progress of a pipeline's copies.
func (c *Cluster) tables(p *stored.Pipeline) map[tableID]api.TableProgress {
	all := map[tableID]api.TableProgress{}
	for _, sink := range p.With(api.RoleTarget) {
		for _, task := range c.tasks(sink.Name) {
			for _, t := range task.Tables {
				all[tableID{t.Source, sink.Name, t.Table}] = t
			}
		}
	}
	return all
}

func (c *Cluster) tasks(connector string) []api.TaskProgress {
	if p, err := c.Progress(connector); err == nil {
		return p.Tasks
	}
	return nil
}

// cached returns a view of the cluster that reads each connector's progress at most once a second. A reading lists all
// tables, so one for each table would take quadratic time. The view belongs to one goroutine.
func (c *Cluster) cached() *Cluster {
	view, known, since := *c, map[string]*api.Progress{}, time.Now()
	view.tableProgress = nil
	view.Progress = func(connector string) (*api.Progress, error) {
		if time.Since(since) > time.Second {
			known, since = map[string]*api.Progress{}, time.Now()
		}
		if p := known[connector]; p != nil {
			return p, nil
		}
		p, err := c.Progress(connector)
		known[connector] = p
		return p, err
	}
	return &view
}

// synced returns a sink's progress with the tokens of a source, and the table's state at that moment.
func (c *Cluster) synced(id tableID) (marker control.Marker, table api.TableProgress) {
	p, err := c.progressOf(id.sink, id.table)
	if err != nil {
		return marker, table
	}
	for _, task := range p.Tasks {
		for _, t := range task.Tables {
			if t.Source == id.source && t.Table == id.table {
				table = t
			}
		}
	}
	return status.MarkerOf(p.Tasks, id.source), table
}

// copyOf returns the controller's name of a copy.
func copyOf(p *stored.Pipeline, id tableID) control.ID {
	name := control.ID{Table: id.table}
	for _, m := range p.Members {
		switch m.Name {
		case id.source:
			name.Source = m.Part
		case id.sink:
			name.Target = m.Part
		}
	}
	return name
}

// control returns the controller's state of a copy, and whether the loads of its target have stalled.
// A stalled load may never end, so comparisons do not wait for it.
func (s *session) control(id tableID) (state control.Copy, isStalled bool) {
	found := s.glance.copyState(id, func() copyState {
		name := copyOf(s.pipeline, id)
		if l := s.cluster.leader; l != nil {
			return callCopy.AskOrClose(l, name)
		}
		return readCopy(s.supervisor, name)
	})
	return found.Copy, found.IsStalled
}

func (s *session) isStalled(id tableID) bool {
	_, isStalled := s.control(id)
	return isStalled
}

// trouble says why a connector moves no records, or returns nil. With final, only a user can change that.
func (c *Cluster) trouble(m stored.Member) (final bool, err error) {
	p, err := c.progressOf(m.Name, "")
	switch {
	case err != nil:
		return true, err
	case len(p.Tasks) == 0:
		return false, fmt.Errorf("%s has no tasks", m.Label())
	}
	for _, t := range p.Tasks {
		if t.State != "RUNNING" || t.Retrying != "" {
			cause, _, _ := strings.Cut(cmp.Or(t.Error, t.Retrying, "its task is "+t.State), "\n")
			return t.State == "FAILED" && t.RetryAtUnixMS == 0, fmt.Errorf("%s: %s", m.Label(), cause)
		}
	}
	return false, nil
}

// path returns the connectors that a source's records pass on their way to a sink.
func (s *session) path(id tableID) []stored.Member {
	return s.pipeline.Path(s.ends[id.source].Part, s.ends[id.sink].Part)
}

// wanted reports whether a connector should run. Its status follows a pause or a resume only after a moment.
func wanted(m stored.Member) bool { return m.State == commandv1.TargetState_TARGET_STATE_RUNNING }

// halted says why a sink gets no records of a source until a user acts, or returns nil.
func (s *session) halted(c *Cluster, id tableID) error {
	for _, m := range s.path(id) {
		if !wanted(m) {
			return fmt.Errorf("%s is paused or stopped", m.Label())
		}
		if final, err := c.trouble(m); final {
			return err
		}
	}
	return nil
}

// heldError says why a sink keeps a table's changes back.
type heldError struct{ table api.TableProgress }

func (e heldError) Error() string {
	return "the table is " + strings.TrimSuffix(string(e.table.State)+": "+e.table.Cause, ": ")
}

// held says why a sink keeps a table's changes back, or returns nil.
func held(t api.TableProgress) error {
	if t.State == api.TablePaused || t.State == api.TableSuspended {
		return heldError{t}
	}
	return nil
}

// haltedError says why changes do not reach a target.
type haltedError struct{ error }

func (e haltedError) Unwrap() error { return e.error }

// mark returns a test of a new barrier for a copy, or for the stream if id has no table. The test
// sends the token, and fails with a haltedError if the changes will not arrive.
func (s *session) mark(id tableID) func(context.Context) (bool, error) {
	marker, _ := s.cluster.synced(id)
	barrier := control.Barrier{Token: s.cluster.NewToken(marker.Passed), Level: control.TablesWritten}
	var sent, healthy time.Time
	return func(ctx context.Context) (bool, error) {
		marker, table := s.cluster.synced(id)
		trouble := cmp.Or(held(table), s.halted(s.cluster, id))
		if trouble != nil {
			return false, haltedError{trouble}
		}
		stream := control.Stream{Marker: marker, Tables: map[string]control.TableFacts{}}
		if table.State == api.TableCatchingUp || !s.isStalled(id) {
			stream.Tables[id.table] = control.TableFacts{State: status.StateOf(table)}
		}
		if barrier.Check([]control.Stream{stream}, nil).Passed() {
			return true, nil
		}
		if time.Since(sent) > signalEvery {
			if trouble = s.cluster.Signal(ctx, id.source, live.TokenSignal(barrier.Token)); trouble == nil {
				sent = time.Now()
			}
		}
		for _, m := range s.path(id) {
			_, err := s.cluster.trouble(m)
			trouble = cmp.Or(err, trouble)
		}
		if trouble == nil || healthy.IsZero() {
			healthy = time.Now()
		} else if time.Since(healthy) > troubleMax {
			return false, haltedError{trouble}
		}
		return false, nil
	}
}

// wait returns when the targets of some pairs have the changes that their sources have committed by now. It skips
// halted connectors, and returns the first reason why another target stays behind.
func (s *session) wait(ctx context.Context, pairs []*pair) (first error) {
	streamOf := func(p *pair) tableID { return tableID{source: p.id.source, sink: p.id.sink} }
	groups := groupBy(where(pairs, func(p *pair) bool { return p.err == nil }), streamOf)
	// The first stream gets the highest token, so that one marker serves all targets of its source.
	marks := make([]func(context.Context) (bool, error), len(groups))
	for i, group := range slices.Backward(groups) {
		marks[i] = s.mark(streamOf(group[0]))
	}
	for i, group := range groups {
		stream := streamOf(group[0])
		if s.halted(s.cluster, stream) != nil {
			continue
		}
		err := poll(ctx, marks[i])
		if err == nil {
			err = s.awaitQueues(ctx, stream, pairs)
		}
		first = cmp.Or(first, err)
	}
	return first
}

// poll repeats a test until it holds or fails.
func poll(ctx context.Context, test func(context.Context) (bool, error)) error {
	for began := time.Now(); ; {
		if ok, err := test(ctx); ok || err != nil {
			return err
		}
		if err := backoff.Sleep(ctx, min(max(time.Since(began)/pollShare, pollFirst), pollEvery)); err != nil {
			return err
		}
	}
}
