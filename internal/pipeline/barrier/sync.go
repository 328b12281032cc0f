package barrier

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
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// probeTime limits the look at the copies with which a wait begins.
const probeTime = 5 * time.Second

const syncRound = time.Second

// Sync asks the sources to write a token behind their committed changes, and waits a moment for it to reach all
// targets. A token of 0 takes a new one. Callers repeat the call, because a task that restarts forgets the token.
func (s *Waiter) Sync(ctx context.Context, name string, token int64) (*api.PipelineSync, error) {
	if token < 0 || token > time.Now().Add(24*time.Hour).UnixMilli() {
		return nil, fault.New(fault.Invalid, "The token must be 0, or the token of an earlier response")
	}
	if token == 0 {
		s.probeCopies(ctx, name)
	}
	var signalErr error
	for deadline, signalled := time.Now().Add(syncRound), false; ; {
		arrival := s.checkCopies(name, token)
		p, err := s.live.Get(name)
		if err != nil {
			return nil, err
		}
		o := s.live.Observe(p)
		if token == 0 || arrival.NeedsToken {
			token, signalled = s.live.TokenAbove(o), signalled && arrival.Overtaken
			arrival = s.checkCopies(name, token)
		}
		out := describeArrival(o, token, arrival)
		if unfinished := s.live.BoardOf(name).WarningsOf(live.ChangeChore); len(unfinished) > 0 && p.Changing() {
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
			control.Barrier{Token: token}.Check(o.Streams(), nil).Passed()
		// A task with an older config would not wait for an added table.
		if !signalled && !awaitsOnlyRepair && o.AllRun() {
			signalled, signalErr = true, s.live.SignalSync(ctx, p, token)
		}
		for _, sink := range arrival.Unchecked {
			_ = s.cluster.Signal(ctx, sink, api.Signal{Type: connectors.SyncSignal}) // the next poll repeats it
		}
		if err := backoff.Sleep(ctx, live.SyncPoll); err != nil {
			return nil, err
		}
	}
}

// probeCopies finds emptied copies, which a SQL sink does not notice.
func (s *Waiter) probeCopies(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	p, err := s.live.Get(name)
	if sup := s.live.Fleet.Get(name); err == nil && sup != nil && s.Probe != nil {
		s.Probe(ctx, p, sup)
	}
}

// checkCopies evaluates the barrier of a wait.
func (s *Waiter) checkCopies(name string, token int64) control.Arrival {
	sup := s.live.Fleet.Get(name)
	if sup == nil || token == 0 {
		return control.Arrival{Pending: control.Start}
	}
	return sup.Check(control.Barrier{Token: token, Level: control.CopiesRight}, time.UnixMilli(token))
}

// describeArrival describes the answer of a wait's barrier.
func describeArrival(o status.Observation, token int64, arrival control.Arrival) *api.PipelineSync {
	out, tables := &api.PipelineSync{Token: token}, o.Tables()
	for _, t := range tables {
		out.RowsLoaded += t.RowsLoaded
	}
	out.Obstacle, out.Final = obstacle(o, tables)
	if cause, final := wrongCopy(o, time.UnixMilli(token)); cause != "" && !out.Final && !awaitsDelivery(o, token) {
		out.Obstacle, out.Final = cause, final
	}
	showsGap := func(m stored.Member) bool {
		return slices.ContainsFunc(o.Reports[m.Name].Problems, status.IsPendingRepair)
	}
	switch pending := arrival.Pending; {
	case pending == control.Start:
		out.Waiting = "the tasks to start"
	case len(o.Replays()) > 0:
		out.Waiting = "the replay for " + o.Replays()[0].Target
	case pending == control.WrongCopies || slices.ContainsFunc(o.With(api.RoleSource), showsGap):
		out.Waiting = "the repair of the copies"
	case pending == control.MissedEvents:
		out.Waiting = "an answer about missed changes"
		if question := missedQuestion(o); out.Obstacle == "" && question != "" {
			out.Obstacle, out.Final = question, true
		}
	case pending == control.Tables:
		out.Waiting = definition.Enumerate(arrival.Tables)
	case !arrival.Passed() && len(status.QueuedTables(tables)) > 0:
		out.Waiting = "the changes of " + definition.Enumerate(status.QueuedTables(tables)) + ", which queue for a slow step"
	case pending == control.TargetCheck:
		out.Waiting = "the check of the targets"
	case !arrival.Passed() || len(o.WithSpareTasks()) > 0: // their removal restarts the tasks
		out.Waiting = "the latest changes"
	default:
		out.Done = out.Obstacle == ""
	}
	return out
}

// missedQuestion describes a target of events that has missed changes, or returns "".
func missedQuestion(o status.Observation) string {
	for _, m := range o.With(api.RoleTarget) {
		for _, p := range o.Concerns(m) {
			if p.Code == connectors.CodeChangesMissed {
				return status.DescribeProblem(o.ProblemOf(m, p))
			}
		}
	}
	return ""
}

// wrongCopy describes a copy on which Millrace does not work, and which a comparison has found to be
// wrong since some time. final is true if only a user can change that.
func wrongCopy(o status.Observation, since time.Time) (cause string, final bool) {
	for _, m := range o.With(api.RoleTarget) {
		for _, p := range o.Concerns(m) {
			if !isOfController(p) {
				continue
			}
			for _, c := range o.CopiesOf(m.Part, p.Table) {
				if c.AwaitsUser() && !c.Compared.Before(since) {
					needsUser := c.Phase == control.NeedsConfirmation || c.Unrepaired || !o.Repairs()
					return status.DescribeProblem(o.ProblemOf(m, p)), needsUser && !c.Skipped && c.Question != control.Uncounted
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
func isHealing(o status.Observation, m stored.Member, p health.Problem) bool {
	isWorkedOn := func(c control.Copy) bool { return c.Cause != "" && !c.AwaitsUser() }
	return p.Action == connectors.ActionReload && slices.ContainsFunc(o.CopiesOf(m.Part, p.Table), isWorkedOn)
}

// obstacle returns a reason why the targets cannot become complete. final is true if no retry can remove it.
func obstacle(o status.Observation, tables []api.PipelineTable) (cause string, final bool) {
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
		if m.State != stored.Running {
			// A change that replaces the connectors stops them for a moment.
			return m.Part + ": " + status.SubjectOf(o.Pipeline, m) + " is paused or stopped; run " + o.ResumeCommand(),
				m.State == stored.Paused
		}
		report := o.Reports[m.Name]
		for _, p := range o.Concerns(m) {
			final := p.Kind == health.Failed && report.Current && slices.ContainsFunc(report.Tasks, gaveUp)
			if final || p.Kind == health.Finding && p.Action == connectors.ActionReset {
				return status.DescribeProblem(o.ProblemOf(m, p)), !o.GetsReplaced(m)
			}
			// Large transactions stall tasks.
			lacksDetails := p.Code == connectors.CodeOldValuesMissing || p.Code == connectors.CodeContextIncomplete
			// A wait ends with the question of a target of events only when all else has arrived.
			comesLast := status.IsPendingRepair(p) || p.Code == connectors.CodeChangesMissed
			passes := p.Kind == health.Stalled || comesLast || lacksDetails
			if !passes && !isOfController(p) && !isHealing(o, m, p) {
				cause = cmp.Or(cause, status.DescribeProblem(o.ProblemOf(m, p)))
			}
		}
	}
	if cause == "" && !o.AllRun() {
		cause = "its tasks do not start; see millrace cluster status"
	}
	return cause, false
}

// carrierToken is the token of a carrier's wait, which began when its owner had passed another token.
type carrierToken struct{ owner, own int64 }

// syncReports continues a finished wait with the pipeline's carrier.
func (s *Waiter) syncReports(ctx context.Context, p *stored.Pipeline, out *api.PipelineSync) error {
	if !out.Done || len(p.Spec.Reports) == 0 {
		return nil
	}
	stored, _ := s.carrierTokens.Load(p.Spec.Name)
	token, _ := stored.(carrierToken)
	if token.owner < out.Token { // a wait that began after a later token also serves this one
		token = carrierToken{owner: out.Token}
	}
	carried, err := s.Sync(ctx, p.Spec.Name+definition.CarrierSuffix, token.own)
	if err != nil {
		return err
	}
	s.carrierTokens.Store(p.Spec.Name, carrierToken{token.owner, carried.Token})
	out.Done, out.Obstacle, out.Final = carried.Done, carried.Obstacle, carried.Final
	if !out.Done {
		out.Waiting = "the reports"
	}
	return nil
}
