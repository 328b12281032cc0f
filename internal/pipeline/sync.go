package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/telemetry/health"
)

const (
	syncRound = time.Second
	syncPoll  = 100 * time.Millisecond
	// probeTime limits the look at the copies with which a wait begins.
	probeTime = 5 * time.Second
)

// Sync asks the sources to write a token behind their committed changes, and waits a moment for it to reach all
// targets. A token of 0 takes a new one. Callers repeat the call, because a task that restarts forgets the token.
func (s *Service) Sync(ctx context.Context, name string, token int64) (*api.PipelineSync, error) {
	if token < 0 || token > time.Now().Add(24*time.Hour).UnixMilli() {
		return nil, fault.New(fault.Invalid, "The token must be 0, or the token of an earlier response")
	}
	if token == 0 {
		s.probeCopies(ctx, name)
	}
	var signalErr error
	for deadline, signalled := time.Now().Add(syncRound), false; ; {
		arrival := s.checkCopies(name, token)
		p, err := s.Get(name)
		if err != nil {
			return nil, err
		}
		o := s.observe(p)
		if token == 0 || arrival.NeedsToken {
			token, signalled = s.tokenAbove(o), signalled && arrival.Overtaken
			arrival = s.checkCopies(name, token)
		}
		out := o.sync(token, arrival)
		if unfinished := s.boardOf(name).warningsOf(changeChore); len(unfinished) > 0 && p.Changing() {
			out.Obstacle = unfinished[0].Message
		}
		if out.Done || out.Final || time.Now().After(deadline) {
			if signalErr != nil && !out.Done {
				out.Obstacle = cmp.Or(out.Obstacle, signalErr.Error())
			}
			return out, s.syncReports(ctx, p, out)
		}
		// A repair can take hours, and each repeated token is a transaction in Kafka.
		awaitsOnlyRepair := arrival.Pending == control.WrongCopies &&
			control.Barrier{Token: token}.Check(o.streams(), nil).Passed()
		// A task with an older config would not wait for an added table.
		if !signalled && !awaitsOnlyRepair && o.allRun() {
			signalled, signalErr = true, s.signalSync(ctx, p, token)
		}
		for _, sink := range arrival.Unchecked {
			_ = s.cluster.Signal(ctx, sink, api.Signal{Type: connectors.SyncSignal}) // the next poll repeats it
		}
		if err := backoff.Sleep(ctx, syncPoll); err != nil {
			return nil, err
		}
	}
}

// probeCopies finds emptied copies, which a SQL sink does not notice.
func (s *Service) probeCopies(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	p, err := s.Get(name)
	if sup := s.fleet.Get(name); err == nil && sup != nil && s.Probe != nil {
		s.Probe(ctx, p, sup)
	}
}

// checkCopies evaluates the barrier of a wait.
func (s *Service) checkCopies(name string, token int64) control.Arrival {
	sup := s.fleet.Get(name)
	if sup == nil || token == 0 {
		return control.Arrival{Pending: control.Start}
	}
	return sup.Check(control.Barrier{Token: token, Level: control.CopiesRight}, time.UnixMilli(token))
}

// signalSync returns only refusals. A source that is too busy to answer gets the signal again in the next round.
func (s *Service) signalSync(ctx context.Context, p *Pipeline, token int64) error {
	for _, m := range p.With(api.RoleSource) {
		if err := s.cluster.Signal(ctx, m.Name, TokenSignal(token)); err != nil && fault.KindOf(err) != fault.Unavailable {
			return err
		}
	}
	return nil
}

// TokenSignal returns the signal that makes a source write a barrier's token.
func TokenSignal(token int64) api.Signal {
	return signalOf(connectors.SyncSignal, map[string]int64{"token": token})
}

// NewToken returns a token above all earlier ones of this leader, and above one that has passed. The
// clock of the previous leader may have been ahead.
func (s *Service) NewToken(passed int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastToken = control.NextToken(max(s.lastToken, passed), time.Now())
	return s.lastToken
}

// tokenAbove returns a new token for all streams of a pipeline.
func (s *Service) tokenAbove(o observation) int64 {
	var passed int64
	for _, stream := range o.streams() {
		passed = max(passed, stream.Marker.Passed)
	}
	return s.NewToken(passed)
}

// sync describes the answer of a wait's barrier.
func (o observation) sync(token int64, arrival control.Arrival) *api.PipelineSync {
	out, tables := &api.PipelineSync{Token: token}, o.tables()
	for _, t := range tables {
		out.RowsLoaded += t.RowsLoaded
	}
	out.Obstacle, out.Final = o.obstacle(tables)
	if cause, final := o.wrongCopy(time.UnixMilli(token)); cause != "" && !out.Final && !o.awaitsDelivery(token) {
		out.Obstacle, out.Final = cause, final
	}
	showsGap := func(m Member) bool { return slices.ContainsFunc(o.reports[m.Name].Problems, isPendingRepair) }
	switch pending := arrival.Pending; {
	case pending == control.Start:
		out.Waiting = "the tasks to start"
	case len(o.replays()) > 0:
		out.Waiting = "the replay for " + o.replays()[0].Target
	case pending == control.WrongCopies || slices.ContainsFunc(o.With(api.RoleSource), showsGap):
		out.Waiting = "the repair of the copies"
	case pending == control.Tables:
		out.Waiting = enumerate(arrival.Tables)
	case !arrival.Passed() && len(queuedTables(tables)) > 0:
		out.Waiting = "the changes of " + enumerate(queuedTables(tables)) + ", which queue for a slow step"
	case pending == control.TargetCheck:
		out.Waiting = "the check of the targets"
	case !arrival.Passed() || len(o.withSpareTasks()) > 0: // their removal restarts the tasks
		out.Waiting = "the latest changes"
	default:
		out.Done = out.Obstacle == ""
	}
	return out
}

// wrongCopy describes a copy on which Millrace does not work, and which a comparison has found to be
// wrong since some time. final is true if only a user can change that.
func (o observation) wrongCopy(since time.Time) (cause string, final bool) {
	for _, m := range o.With(api.RoleTarget) {
		for _, p := range o.concerns(m) {
			if !isOfController(p) {
				continue
			}
			for _, c := range o.copiesOf(m.Part, p.Table) {
				if c.AwaitsUser() && !c.Compared.Before(since) {
					needsUser := c.Phase == control.NeedsConfirmation || c.Unrepaired || !o.Repairs()
					return describeProblem(o.problemOf(m, p)), needsUser && !c.Skipped && c.Question != control.Uncounted
				}
			}
		}
	}
	return "", false
}

// isOfController reports whether the state of a copy decides if a problem ends a wait.
func isOfController(p health.Problem) bool {
	return p.Code == connectors.CodeComparisonDiffers || p.Code == connectors.CodeRepairUnconfirmed
}

// isHealing reports whether the controller works on the copy whose reload a sink's problem asks for.
func (o observation) isHealing(m Member, p health.Problem) bool {
	isWorkedOn := func(c control.Copy) bool { return c.Cause != "" && !c.AwaitsUser() }
	return p.Action == connectors.ActionReload && slices.ContainsFunc(o.copiesOf(m.Part, p.Table), isWorkedOn)
}

// obstacle returns a reason why the targets cannot become complete. final is true if no retry can remove it.
func (o observation) obstacle(tables []api.PipelineTable) (cause string, final bool) {
	for _, t := range tables {
		if slices.Contains(o.Spec.Paused, t.Table) {
			return fmt.Sprintf("table %s is paused; use %s", t.Table,
				shell.Command("millrace pipeline table resume", o.Spec.Name, t.Table)), true
		}
		if t.State == api.TableSuspended {
			cause = fmt.Sprintf("%s: table %s is suspended: %s", t.Target, t.Table, t.Cause)
		}
	}
	gaveUp := func(t api.TaskProgress) bool { return t.State == "FAILED" && t.RetryAtUnixMS == 0 }
	for _, m := range o.Members {
		if m.State != running {
			// A change that replaces the connectors stops them for a moment.
			return m.Part + ": " + o.subjectOf(m) + " is paused or stopped; run " + o.resumeCommand(), m.State == paused
		}
		report := o.reports[m.Name]
		for _, p := range o.concerns(m) {
			final := p.Kind == health.Failed && report.Current && slices.ContainsFunc(report.Tasks, gaveUp)
			if final || p.Kind == health.Finding && p.Action == connectors.ActionReset {
				return describeProblem(o.problemOf(m, p)), !o.getsReplaced(m)
			}
			// Large transactions stall tasks.
			lacksDetails := p.Code == connectors.CodeOldValuesMissing || p.Code == connectors.CodeContextIncomplete
			passes := p.Kind == health.Stalled || isPendingRepair(p) || lacksDetails
			if !passes && !isOfController(p) && !o.isHealing(m, p) {
				cause = cmp.Or(cause, describeProblem(o.problemOf(m, p)))
			}
		}
	}
	if cause == "" && !o.allRun() {
		cause = "its tasks do not start; see millrace cluster status"
	}
	return cause, false
}
