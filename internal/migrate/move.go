package migrate

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/network/backoff"
)

// Time limits of one connector's move.
const (
	stopLimit = 2 * time.Minute
	runLimit  = 2 * time.Minute
	// undoLimit bounds what puts things back, which goes on when the caller has given up.
	undoLimit = 2 * time.Minute
	// betweenLimit is how long a connector that is handed back may take to the end of the transaction that it is in.
	betweenLimit = time.Minute
)

// The directions of a move that has not ended, as config.Unfinished has them before the state to end in.
const (
	toHere  = "apply:"
	toThere = "back:"
)

// unfinished reads config.Unfinished; direction is empty where no move goes on.
func unfinished(c map[string]string) (direction, state string) {
	for _, d := range []string{toHere, toThere} {
		if s, ok := strings.CutPrefix(c[config.Unfinished], d); ok {
			return d, s
		}
	}
	return "", ""
}

// Mover moves one connector; say gets each step once it is done.
type Mover func(ctx context.Context, name string, say func(step string)) error

// Apply moves one connector here. say gets each step once it is done. What it has begun is written down in the connector's config here, before
// anything changes at Kafka Connect: when it breaks off, Apply again goes on from there.
func (m *Migration) Apply(ctx context.Context, name string, say func(string)) (err error) {
	reports, err := m.Look(ctx, []string{name})
	if err != nil {
		return err
	}
	r := reports[0]
	if len(r.Blockers) > 0 {
		return fault.New(fault.Conflict, "%s cannot move and stays unchanged: %s", name, strings.Join(r.Blockers, "; "))
	}
	state := r.begun
	if state == "" {
		if state, err = m.stateThere(ctx, name); err != nil {
			return err
		}
		state = orRunning(state)
		r.config[config.Unfinished] = toHere + state
		if _, err := m.Here.CreateIn(ctx, "STOPPED", name, r.config); err != nil {
			return fmt.Errorf("cannot create %s here: %w; nothing was changed at Kafka Connect, where it still runs", name, err)
		}
		say("created here, stopped")
	} else {
		say("continues after an earlier move")
	}
	if err := m.takeHere(ctx, name, r.Type, say); err != nil {
		undo := func(ctx context.Context) error { return m.leave(ctx, name, state) }
		return m.undone(ctx, name, err, undo, onThere, "run --apply again, which continues from there, or --back, which starts it at Kafka Connect")
	}
	if err := m.restore(ctx, m.Here, name, state); err != nil {
		err = fmt.Errorf("cannot start %s here: %w", name, err)
		undo := func(ctx context.Context) error {
			mark := toThere + state
			if err := m.mark(ctx, name, &mark); err != nil {
				return err
			}
			if err := m.back(ctx, name, state, func(string) {}); err != nil {
				return err
			}
			return m.drop(ctx, name)
		}
		return m.undone(ctx, name, err, undo, onThere,
			"start it here with millrace connector resume "+name+", or move it back with --back")
	}
	say(strings.ToLower(state) + " here")
	return nil
}

// takeHere stops a connector at Kafka Connect and takes its offsets over, into the one that is here, stopped.
func (m *Migration) takeHere(ctx context.Context, name, kind string, say func(string)) error {
	if err := m.stopped(ctx, m.There, name); err != nil {
		return fmt.Errorf("cannot stop %s at Kafka Connect: %w", name, err)
	}
	say("stopped at Kafka Connect")
	offsets, err := m.settled(ctx, m.There, name)
	if err != nil {
		return fmt.Errorf("cannot read the offsets of %s at Kafka Connect: %w", name, err)
	}
	if kind == "source" {
		err = m.takeOver(ctx, m.Here, name, offsets.Offsets)
	} else {
		err = m.count(ctx, name, offsets.Offsets)
	}
	if err != nil {
		return fmt.Errorf("cannot write the offsets of %s here: %w", name, err)
	}
	say(fmt.Sprintf("moved %d offset(s) here", len(offsets.Offsets)))
	// From here on it may have run here, and its offsets here count.
	if err := m.mark(ctx, name, nil); err != nil {
		return fmt.Errorf("cannot finish the config of %s here: %w", name, err)
	}
	return nil
}

// mark writes into a connector's config here what has begun; nil: nothing is left to do.
func (m *Migration) mark(ctx context.Context, name string, what *string) error {
	return m.patiently(ctx, func() error {
		_, err := m.Here.PatchConfig(ctx, name, map[string]*string{config.Unfinished: what})
		return err
	})
}

// onThere is how a move here ends that was undone.
const onThere = "it still runs at Kafka Connect, and no longer exists here"

// leave lets a connector go on at Kafka Connect, and deletes the one here, which has not run.
func (m *Migration) leave(ctx context.Context, name, state string) error {
	if err := m.restore(ctx, m.There, name, state); err != nil {
		return fmt.Errorf("cannot start %s at Kafka Connect: %w", name, err)
	}
	return m.drop(ctx, name)
}

// drop deletes a connector here that goes on at Kafka Connect.
func (m *Migration) drop(ctx context.Context, name string) error {
	err := m.patiently(ctx, func() error { return m.Here.Delete(ctx, name) })
	if err != nil && fault.KindOf(err) != fault.NotFound { // an answer may have been lost
		return fmt.Errorf("%s runs at Kafka Connect again and is stopped here; only its deletion here is missing "+
			"(millrace connector delete %s): %w", name, shell.Word(name), err)
	}
	return nil
}

// Back hands one connector back to Kafka Connect, where it has stayed, stopped. What fails lets it go on here. What it has begun is written
// down in the connector's config here: Back again goes on from there.
func (m *Migration) Back(ctx context.Context, name string, say func(string)) error {
	here, err := m.Here.Status(ctx, name)
	if err != nil {
		return fmt.Errorf("%s here: %w", name, err)
	}
	info, err := m.Here.Get(ctx, name)
	if err != nil {
		return fmt.Errorf("%s here: %w", name, err)
	}
	there, err := m.stateThere(ctx, name)
	if err != nil {
		return err
	}
	runsThere := there != "STOPPED"
	direction, state := unfinished(info.Config)
	switch {
	case runsThere && direction != "" && here.Connector.State == "STOPPED": // all was done but to delete it here, or nothing was done yet
		say("already runs at Kafka Connect")
		return m.drop(ctx, name)
	case direction == toHere && here.Connector.State == "STOPPED": // its offsets here are copies at best
		say("has not run here")
		return m.leave(ctx, name, state)
	case runsThere:
		return fault.New(fault.Conflict, "%s is %s at Kafka Connect, not STOPPED: nothing was changed", name, there)
	case direction == "":
		state = orRunning(here.Connector.State)
		mark := toThere + state
		if err := m.mark(ctx, name, &mark); err != nil {
			return fmt.Errorf("cannot record the start of the move: %w; nothing was changed", err)
		}
	}
	if err := m.back(ctx, name, state, say); err != nil {
		return m.undone(ctx, name, err, func(ctx context.Context) error {
			if err := m.stopped(ctx, m.There, name); err != nil {
				return fmt.Errorf("cannot keep %s stopped at Kafka Connect: %w", name, err)
			}
			if err := m.mark(ctx, name, nil); err != nil {
				return err
			}
			return m.restore(ctx, m.Here, name, state)
		}, "it still runs here", "run --back again, which continues from there")
	}
	return m.drop(ctx, name) // no reason to undo anything: it runs there, and has written more
}

// undone puts back what was before a failure, and says what came of that.
func (m *Migration) undone(ctx context.Context, name string, err error, undo func(context.Context) error, outcome, next string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoLimit)
	defer cancel()
	uerr := undo(ctx)
	if uerr == nil {
		return fmt.Errorf("%w; %s", err, outcome)
	}
	return fmt.Errorf("%w; restoring it failed too: %w. Now %s is %s at Kafka Connect and %s here. No offset is lost: once both answer, %s",
		err, uerr, name, stateOf(ctx, m.There, name), stateOf(ctx, m.Here, name), next)
}

// stateOf tells a connector's state in a message.
func stateOf(ctx context.Context, c *api.Client, name string) string {
	s, err := c.Status(ctx, name)
	switch {
	case err == nil:
		return s.Connector.State
	case fault.KindOf(err) == fault.NotFound:
		return "missing"
	}
	return "in an unknown state (no response)"
}

// back hands offsets to Kafka Connect and starts it there. It stays here, stopped.
func (m *Migration) back(ctx context.Context, name, state string, say func(string)) error {
	list, err := m.stopHere(ctx, name, state, say)
	if err != nil {
		return err
	}
	info, err := m.There.Get(ctx, name)
	if err != nil {
		return fmt.Errorf("%s at Kafka Connect: %w", name, err)
	}
	var theirs *api.Offsets
	if err := m.patiently(ctx, func() (err error) { theirs, err = m.There.Offsets(ctx, name); return err }); err != nil {
		return fmt.Errorf("cannot read the offsets of %s at Kafka Connect: %w", name, err)
	}
	if equal(theirs.Offsets, list) { // it has written nothing here; and not every offset that Debezium has left could be handed back
		list = nil
	}
	here, err := m.Here.Get(ctx, name)
	if err != nil {
		return fmt.Errorf("%s here: %w", name, err)
	}
	// The plugin's own jars keep the form of its offsets.
	_, builtIn := connectors.Lookup(here.Config[config.ConnectorClass])
	if builtIn && info.Type == "source" && strings.HasPrefix(info.Config[config.ConnectorClass], debeziumClasses) {
		if list, err = forDebezium(list); err != nil {
			return err
		}
	}
	if len(list) > 0 { // else those at Kafka Connect hold
		if err := m.takeOver(ctx, m.There, name, list); err != nil {
			return fmt.Errorf("cannot write the offsets of %s at Kafka Connect: %w", name, err)
		}
		say(fmt.Sprintf("moved %d offset(s) back", len(list)))
	}
	if err := m.restore(ctx, m.There, name, state); err != nil {
		return fmt.Errorf("cannot start %s at Kafka Connect: %w", name, err)
	}
	say(strings.ToLower(state) + " at Kafka Connect")
	return nil
}

// stopHere stops a connector here and returns its offsets. One that ran and has stopped within a transaction goes on until it is behind it, if that is soon.
func (m *Migration) stopHere(ctx context.Context, name, state string, say func(string)) ([]api.Offset, error) {
	for deadline := time.Now().Add(betweenLimit); ; {
		if err := m.stopped(ctx, m.Here, name); err != nil {
			return nil, fmt.Errorf("cannot stop %s here: %w", name, err)
		}
		offsets, err := m.settled(ctx, m.Here, name)
		if err != nil {
			return nil, fmt.Errorf("cannot read the offsets of %s here: %w", name, err)
		}
		if !withinTransaction(offsets.Offsets) {
			say("stopped here")
			return offsets.Offsets, nil
		}
		if state != "RUNNING" || time.Now().After(deadline) {
			say("stopped here inside a transaction, whose changes will all be repeated")
			return offsets.Offsets, nil
		}
		if err := m.restore(ctx, m.Here, name, "RUNNING"); err != nil {
			return nil, fmt.Errorf("cannot wait for the end of a transaction of %s: %w", name, err)
		}
		for within := true; within && time.Now().Before(deadline); {
			if err := backoff.Sleep(ctx, 200*time.Millisecond); err != nil {
				return nil, err
			}
			if offsets, err = m.Here.Offsets(ctx, name); err != nil {
				return nil, fmt.Errorf("cannot read the offsets of %s here: %w", name, err)
			}
			within = withinTransaction(offsets.Offsets)
		}
	}
}

// count has a sink's offsets count here, where they are already: they are the consumer group's. What the sink has kept of its own at the target, when it ran here
// before, would count more than they do.
func (m *Migration) count(ctx context.Context, name string, offsets []api.Offset) error {
	return m.patiently(ctx, func() error {
		var err error
		if len(offsets) == 0 {
			_, err = m.Here.ResetOffsets(ctx, name)
		} else {
			err = m.Here.AlterOffsets(ctx, name, api.Offsets{Offsets: offsets})
		}
		if err != nil && fault.KindOf(err) == fault.Internal { // Kafka Connect's consumers may be in the group for some time yet
			return fault.New(fault.Unavailable, "%v", err)
		}
		return err
	})
}

// takeOver writes offsets unless they are there already, as those of sinks are at Kafka Connect.
func (m *Migration) takeOver(ctx context.Context, to *api.Client, name string, offsets []api.Offset) error {
	return m.patiently(ctx, func() error {
		present, err := to.Offsets(ctx, name)
		if err != nil || equal(present.Offsets, offsets) {
			return err
		}
		return to.AlterOffsets(ctx, name, api.Offsets{Offsets: replacing(offsets, present.Offsets)})
	})
}

// patiently tries again what is idempotent while the system does not answer, or rebalances.
func (m *Migration) patiently(ctx context.Context, call func() error) error {
	for deadline := time.Now().Add(m.patience()); ; {
		err := call()
		if !passing(err) || time.Now().After(deadline) {
			return err
		}
		if err := backoff.Sleep(ctx, 500*time.Millisecond); err != nil {
			return err
		}
	}
}

func (m *Migration) patience() time.Duration { return cmp.Or(m.Patience, 30*time.Second) }

// passing says that a failure is of the moment.
func passing(err error) bool {
	if err == nil {
		return false
	}
	kind := fault.KindOf(err)
	return kind == fault.Unavailable || strings.Contains(err.Error(), "IO Error trying to forward") || kind == fault.Conflict && (strings.Contains(err.Error(), "rebalance") || strings.Contains(err.Error(), "stale configuration"))
}

func equal(a, b []api.Offset) bool {
	return len(a) == len(b) && len(a) == len(replacing(a, b)) && reflect.DeepEqual(byPartition(a), byPartition(b))
}

func byPartition(list []api.Offset) map[string]map[string]any {
	out := map[string]map[string]any{}
	for _, o := range list {
		out[fmt.Sprint(o.Partition)] = o.Offset
	}
	return out
}

// settled reads offsets until two looks in a row find the same: what a task wrote at its end may still be on its way.
func (m *Migration) settled(ctx context.Context, c *api.Client, name string) (*api.Offsets, error) {
	look := func() (out *api.Offsets, err error) {
		err = m.patiently(ctx, func() error { out, err = c.Offsets(ctx, name); return err })
		return out, err
	}
	last, err := look()
	for err == nil {
		if err := backoff.Sleep(ctx, 500*time.Millisecond); err != nil {
			return nil, err
		}
		var next *api.Offsets
		if next, err = look(); err == nil && equal(last.Offsets, next.Offsets) {
			return next, nil
		}
		last = next
	}
	return nil, err
}

// stopped stops a connector and waits until it has no tasks.
func (m *Migration) stopped(ctx context.Context, c *api.Client, name string) error {
	if err := m.patiently(ctx, func() error { return c.Stop(ctx, name) }); err != nil {
		return err
	}
	return m.await(ctx, c, name, stopLimit, func(s *api.ConnectorStatus) (bool, error) {
		return s.Connector.State == "STOPPED" && len(s.Tasks) == 0, nil
	})
}

// restore brings a stopped connector into a state, and waits for its tasks to run if that is what it is.
func (m *Migration) restore(ctx context.Context, c *api.Client, name, state string) error {
	switch state {
	case "STOPPED":
		return nil
	case "PAUSED":
		return m.patiently(ctx, func() error { return c.Pause(ctx, name) })
	}
	if err := m.patiently(ctx, func() error { return c.Resume(ctx, name) }); err != nil {
		return err
	}
	return m.await(ctx, c, name, runLimit, func(s *api.ConnectorStatus) (bool, error) {
		up := s.Connector.State == "RUNNING" && len(s.Tasks) > 0
		for _, t := range s.Tasks {
			up = up && t.State == "RUNNING"
		}
		return up, m.failed(ctx, c, name, s)
	})
}

// failed is the error of a task that has failed. One here that will try again has not: what it met may pass.
func (m *Migration) failed(ctx context.Context, c *api.Client, name string, s *api.ConnectorStatus) error {
	for _, t := range s.Tasks {
		if t.State != "FAILED" {
			continue
		}
		if c == m.Here {
			p, err := c.Progress(ctx, name)
			if err != nil || slices.ContainsFunc(p.Tasks, func(is api.TaskProgress) bool {
				return int(is.ID) == int(t.ID) && (is.State != t.State || is.RetryAtUnixMS > 0)
			}) {
				continue
			}
		}
		return fault.New(fault.Unavailable, "its task %d fails: %s", t.ID, fault.Gist(t.Trace))
	}
	return nil
}

// stateThere is the state that a connector at Kafka Connect is meant to be in. While that rebalances it says UNASSIGNED of all, also of those that are stopped or paused.
func (m *Migration) stateThere(ctx context.Context, name string) (state string, err error) {
	err = m.patiently(ctx, func() error {
		s, err := m.There.Status(ctx, name)
		if err != nil {
			return err
		}
		if state = s.Connector.State; state == "UNASSIGNED" || state == "RESTARTING" {
			return fault.New(fault.Unavailable, "it is %s, because Kafka Connect rebalances, which can take 5 minutes after a worker has left: try again after that", state)
		}
		return nil
	})
	if err != nil {
		return "", fmt.Errorf("%s at Kafka Connect: %w; nothing was changed", name, err)
	}
	return state, nil
}

// orRunning is the state that a connector is brought into: one that had failed is started.
func orRunning(state string) string {
	if state == "STOPPED" || state == "PAUSED" {
		return state
	}
	return "RUNNING"
}

func (m *Migration) await(ctx context.Context, c *api.Client, name string, limit time.Duration, done func(*api.ConnectorStatus) (bool, error)) error {
	for deadline, answered := time.Now().Add(limit), time.Now(); ; {
		s, err := c.Status(ctx, name)
		if err == nil {
			answered = time.Now()
			ok, err := done(s)
			if ok || err != nil {
				return err
			}
		} else if fault.KindOf(err) != fault.NotFound && (!passing(err) || time.Since(answered) > m.patience()) {
			return err
		}
		if time.Now().After(deadline) {
			return fault.New(fault.Unavailable, "it did not reach the expected state in %v; its status: %+v", limit, s)
		}
		if err := backoff.Sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}
