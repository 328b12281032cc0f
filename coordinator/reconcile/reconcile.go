// Package reconcile is the leader's loop: it compares what is wanted (connectors, target states, task configs) with what is
// (live workers, what they hold) and proposes the smallest next step. It is level-triggered: every round looks at everything
// anew, so a lost or merged event cannot hurt.
package reconcile

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/coordinator/assign"
	"github.com/millrace/millrace/coordinator/raftnode"
	"github.com/millrace/millrace/coordinator/session"
	"github.com/millrace/millrace/coordinator/state"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// Proposer stores commands; raftnode.Node does.
type Proposer interface {
	Propose(ctx context.Context, c *commandv1.Command) (state.Result, error)
}

// Loop is the reconcile loop of one node. It acts only while told to lead.
type Loop struct {
	View     func(func(*state.State))
	Raft     Proposer
	Sessions *session.Registry
	Wake     <-chan struct{}
	// MovesMax bounds how many units are on their way from one live worker to another at a time. Default 8.
	MovesMax int
	// Observe, if set, is told of each round.
	Observe func(took time.Duration, changed bool, err error)
	Logger  *slog.Logger

	repairs repairs
	moves   moves
	// rest is what the last round looked at, if it found nothing to do and to wait for: to look at the same again would be a waste.
	rest facts
	// placed is what a round looked at that found no unit on its way.
	placed atomic.Pointer[facts]
}

// facts are versions of all that a round looks at.
type facts struct {
	index, sessions uint64
	live            int
	settled         bool
}

// every bounds how late a lease that ran out is noticed.
const every = 100 * time.Millisecond

// Run reconciles until ctx ends, which it does when leadership is lost.
func (l *Loop) Run(ctx context.Context) error {
	l.repairs = repairs{}
	tick := time.NewTicker(every)
	defer tick.Stop()
	var last string
	for {
		began := time.Now()
		busy, err := l.Step(ctx)
		if l.Observe != nil && ctx.Err() == nil {
			l.Observe(time.Since(began), busy, err)
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, raftnode.ErrNotLeader), errors.Is(err, raftnode.ErrUnknownOutcome):
			// Most likely the end of this leadership, and then ctx ends at once. But a hand-over that comes to nothing and a restore refuse commands
			// too, and this node leads on: nobody else would do the work.
		case err != nil:
			if err.Error() != last {
				l.Logger.Error("reconcile", "err", err)
			}
			last = err.Error()
		default:
			last = ""
		}
		if busy && err == nil {
			continue
		}
		select {
		case <-ctx.Done():
			return nil
		case <-l.Wake:
		case <-tick.C:
		}
	}
}

// Step takes one step and reports whether it changed something.
func (l *Loop) Step(ctx context.Context) (bool, error) {
	now := l.facts()
	if now == l.rest {
		return false, nil
	}
	l.rest = facts{}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if done, err := l.plans(ctx); done || err != nil {
		return done, err
	}
	for _, note := range []func(context.Context) error{l.topics, l.offsets, l.deaths} {
		if err := note(ctx); err != nil {
			return false, err
		}
	}
	return l.assign(ctx, now)
}

// plans stores what planning halves have answered.
func (l *Loop) plans(ctx context.Context) (bool, error) {
	var cmds []*commandv1.PutTaskConfigs
	names := map[string]bool{}
	l.View(func(s *state.State) {
		for _, c := range s.Connectors() {
			names[c.Name] = true
			p := l.Sessions.Planned(c.Name)
			if p == nil || p.ConfigIndex != c.ConfigIndex || c.Target == commandv1.TargetState_TARGET_STATE_STOPPED ||
				c.PlannedIndex == c.ConfigIndex && (p.Revision == 0 || planned(c, p)) {
				continue
			}
			cmd := &commandv1.PutTaskConfigs{Connector: c.Name, ConfigIndex: p.ConfigIndex}
			for _, t := range p.Configs {
				cmd.Configs = append(cmd.Configs, &commandv1.TaskConfig{Config: t.Config})
			}
			cmds = append(cmds, cmd)
		}
	})
	l.Sessions.Forget(func(name string) bool { return names[name] })
	// Side by side, so that Raft stores many with one write.
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(64)
	for _, cmd := range cmds {
		g.Go(func() error {
			r, err := l.Raft.Propose(ctx, &commandv1.Command{
				ProposedUnixMs: time.Now().UnixMilli(), Kind: &commandv1.Command_PutTaskConfigs{PutTaskConfigs: cmd},
			})
			if err != nil {
				return fmt.Errorf("cannot store task configs of %s: %w", cmd.Connector, err)
			}
			if r.Err == nil {
				l.Logger.Info("connector planned", "connector", cmd.Connector, "tasks", len(cmd.Configs))
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return false, err
	}
	return len(cmds) > 0, nil
}

// planned reports whether a connector's task configs are those of a plan.
func planned(c *state.Connector, p *clusterv1.Planned) bool {
	return slices.EqualFunc(c.TaskConfigs, p.Configs, func(have map[string]string, t *clusterv1.TaskConfig) bool {
		return maps.Equal(have, t.Config)
	})
}

// want is a unit that should run.
type want struct {
	unit assign.Unit
	// fresh: its config is newer than its epoch, so it needs a new one.
	fresh bool
	now   state.Assignment
	// config is the index of the connector's config, and generation that of its task configs.
	config, generation uint64
}

// assign moves units one step nearer to where they should be. now is what was there before the round began.
func (l *Loop) assign(ctx context.Context, now facts) (bool, error) {
	plugins := &pluginLabels{Announced: l.Sessions.Plugins(), scarce: map[string]bool{}}
	wants, changes := l.wants(plugins)
	settled := now.settled
	current := make(map[state.UnitID]string, len(wants))
	units, free := make([]assign.Unit, 0, len(wants)), make([]want, 0, len(wants))
	for _, w := range wants {
		owner := w.now.Worker
		// I1: an owner that this leader has not heard of yet may be alive until the election is a lease ago, and so may be one that was
		// letting go of a unit when the last leader took it back, or its connector was deleted.
		if !settled && (owner == "" || !l.Sessions.Alive(owner) && !l.Sessions.Left(owner)) {
			continue
		}
		if owner != "" && l.Sessions.Alive(owner) {
			current[w.unit.ID] = owner
		}
		units = append(units, w.unit)
		free = append(free, w)
	}
	workers := plugins.label(l.workers(settled))
	moves := l.moves.begin(l, free)
	at, repaired := l.wishes(free, workers, current, moves)
	plan := assign.Plan(workers, units, at, moves-repaired)
	var claims []session.Claim
	lost := map[string]int{} // by worker that died: how many units it had
	held := false
	var running map[string][]session.Claim
	// I1, I4: new task configs deal out the connector's input anew, so none of them gets its epoch while any task still runs with the old ones.
	mixed := func(w want) bool {
		if w.unit.ID.Task == state.PlanningHalf {
			return false
		}
		if running == nil {
			running = l.Sessions.Tasks()
		}
		return w.fresh && !settled || slices.ContainsFunc(running[w.unit.ID.Connector], func(c session.Claim) bool {
			return c.Epoch < w.generation
		})
	}
	for _, w := range free {
		u, owner, to := w.unit.ID, current[w.unit.ID], plan[w.unit.ID]
		a := &commandv1.Assignment{Unit: &commandv1.Unit{Connector: u.Connector, Task: u.Task}, Worker: to, ExpectedEpoch: w.now.Epoch}
		switch {
		case to == "" && w.now.Worker == "":
			continue // nobody may run it
		case owner != "" && owner == to && !w.fresh && !l.Sessions.Over(u, w.now.Epoch):
			continue // is where it should be
		case owner != "" && owner != to:
			if to != "" {
				l.moves.add(u, to)
			}
			a.Worker = "" // taken back first; given away when the old worker has let go
		case to != "" && l.Sessions.HeldElsewhere(u, to):
			held = true
			l.Sessions.Join(to) // should another plan give the unit away meanwhile, it gets a share all the same
			continue            // I1: a live worker has not let go yet
		case to != "" && mixed(w):
			held = true
			continue
		}
		if a.Worker != "" && a.Worker != w.now.Worker {
			claims = append(claims, session.Claim{Unit: u, Epoch: w.now.Epoch, To: a.Worker})
		}
		if old := w.now.Worker; old != "" &&
			!l.Sessions.Alive(old) { // A worker that stops cleanly gives its units away first.
			lost[old]++
		}
		changes = append(changes, a)
	}
	// I1: who held none of them a moment ago may have come back.
	for _, c := range l.Sessions.Claim(claims) {
		held = true
		l.Sessions.Join(c.To)
		changes = slices.DeleteFunc(changes, func(a *commandv1.Assignment) bool { return unitOf(a) == c.Unit })
	}
	if !held {
		l.joined(workers)
	}
	// A claim that is left from a command of which nobody knows what became ends with the next one that is stored, for it comes after.
	if len(changes) == 0 && l.Sessions.Claims() == 0 {
		if !held {
			l.placed.Store(&now)
		}
		if len(l.moves.since) == 0 && len(l.repairs) == 0 {
			l.rest = now
		}
		return false, nil
	}
	r, err := l.Raft.Propose(ctx, &commandv1.Command{
		ProposedUnixMs: time.Now().UnixMilli(), Kind: &commandv1.Command_Assign{Assign: &commandv1.Assign{Assignments: changes}},
	})
	if err != nil {
		return false, fmt.Errorf("assign: %w", err)
	}
	defer l.Sessions.Release()
	for worker, units := range lost {
		l.Logger.Warn("a worker is lost; its tasks move to other workers", "worker", worker, "units", units)
	}
	l.View(func(s *state.State) {
		for _, a := range changes {
			u := unitOf(a)
			// One that was changed meanwhile, by a restart for example, is as it was left: nobody was given it.
			if now, ok := s.Assignment(u); !ok || now.Epoch != r.Index {
				continue
			}
			if a.Worker == "" {
				l.Logger.Info("removed from its worker", append(named(u), "epoch", r.Index)...)
				continue
			}
			l.Sessions.Hold(a.Worker, u, r.Index)
			l.Logger.Info("assigned to a worker", append(named(u), "worker", a.Worker, "epoch", r.Index)...)
		}
	})
	return true, nil
}

func unitOf(a *commandv1.Assignment) state.UnitID {
	return state.UnitID{Connector: a.Unit.Connector, Task: a.Unit.Task}
}

func (l *Loop) facts() facts {
	now := facts{settled: l.Settled()}
	now.sessions, now.live = l.Sessions.Version()
	l.View(func(s *state.State) { now.index = s.Index() })
	return now
}

// Placed reports whether no unit is on its way from one worker to another, as of now. Safe for use beside Run.
func (l *Loop) Placed() bool {
	p := l.placed.Load()
	return p != nil && *p == l.facts()
}

// Settled reports whether all known workers have connected to this leader, or their leases have
// expired. It is safe to call during Run.
func (l *Loop) Settled() bool {
	if l.Sessions.Settled() {
		return true
	}
	all := true
	l.View(func(s *state.State) {
		for _, n := range s.Nodes() {
			all = all && (!n.Worker || l.Sessions.Known(n.Id))
		}
		for _, id := range s.Owners() {
			all = all && l.Sessions.Known(id)
		}
	})
	return all
}

// workers lists who may run units. A worker that is about to end is not among them, one that is drained is the last choice.
func (l *Loop) workers(settled bool) []assign.Worker {
	drained := map[string]bool{}
	l.View(func(s *state.State) {
		for _, n := range s.Nodes() {
			if s.Drained(n.Id) {
				drained[n.Id] = true
			}
		}
	})
	var out []assign.Worker
	for _, w := range l.Sessions.Workers() {
		id := w.Node.Id
		if l.moves.drained[id] && !drained[id] {
			l.Sessions.Join(id) // it has come back into use
			w.Joining = true
		}
		if !w.Draining {
			out = append(out, assign.Worker{
				ID: id, Labels: w.Node.Labels, Capacity: int(w.Node.Capacity), Drained: drained[id],
				// Shares are known when it is known what runs.
				Joining: w.Joining && settled,
			})
		}
	}
	l.moves.drained = drained
	return out
}

// wants lists what should run, and the take-backs of what should not.
func (l *Loop) wants(plugins *pluginLabels) (wants []want, changes []*commandv1.Assignment) {
	l.View(func(s *state.State) {
		all := s.Assignments()
		wanted := make(map[state.UnitID]bool, len(all))
		wants = make([]want, 0, len(all))
		add := func(c *state.Connector, task int32, labels map[string]string) {
			u := state.UnitID{Connector: c.Name, Task: task}
			now, _ := s.Assignment(u)
			wanted[u] = true
			wants = append(wants, want{
				unit: assign.Unit{ID: u, Labels: labels, Weight: weight(c.Config, task)},
				now:  now, config: c.ConfigIndex, generation: c.Generation,
				fresh: task != state.PlanningHalf && now.Epoch < c.Generation,
			})
		}
		for _, c := range s.Connectors() {
			labels := plugins.require(NeededLabels(s, c), c.Config)
			add(c, state.PlanningHalf, labels)
			for i := range c.TaskConfigs {
				add(c, int32(i), labels)
			}
		}
		for _, a := range all {
			if a.Worker != "" && !wanted[a.Unit] {
				changes = append(changes, &commandv1.Assignment{
					Unit: &commandv1.Unit{Connector: a.Unit.Connector, Task: a.Unit.Task}, ExpectedEpoch: a.Epoch,
				})
			}
		}
	})
	return wants, changes
}

// Placement reads placement.labels: k=v, comma-separated.
func Placement(config map[string]string) map[string]string {
	text := config["placement.labels"]
	if text == "" {
		return nil
	}
	out := map[string]string{}
	for item := range strings.SplitSeq(text, ",") {
		if k, v, ok := strings.Cut(item, "="); ok {
			out[strings.TrimSpace(k)] = strings.TrimSpace(v)
		}
	}
	return out
}

// named returns the log attributes of a unit: its connector, and its task unless it is the planning half.
func named(u state.UnitID) []any {
	if u.Task == state.PlanningHalf {
		return []any{"connector", u.Connector}
	}
	return []any{"connector", u.Connector, "task", u.Task}
}

// taskWeight is what a task weighs against a planning half, which does next to nothing.
const taskWeight = 10

// weight is what a unit costs its worker: for tasks by tasks.weight.
func weight(config map[string]string, task int32) int {
	if task == state.PlanningHalf {
		return 1
	}
	n, err := strconv.Atoi(strings.TrimSpace(config["tasks.weight"]))
	if err != nil {
		n = 1
	}
	return n * taskWeight
}
