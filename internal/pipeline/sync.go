package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/telemetry/health"
)

const (
	syncRound = time.Second
	syncPoll  = 100 * time.Millisecond
)

// Sync asks the sources to write a token behind their committed changes, and waits a moment for it to reach all
// targets. A token of 0 takes a new one. Callers repeat the call, because a task that restarts forgets the token.
func (s *Service) Sync(ctx context.Context, name string, token int64) (*api.PipelineSync, error) {
	if token < 0 || token > time.Now().Add(24*time.Hour).UnixMilli() {
		return nil, fault.New(fault.Invalid, "The token must be 0, or the token of an earlier response")
	}
	var signalErr error
	for deadline, signalled := time.Now().Add(syncRound), false; ; {
		p, err := s.Get(name)
		if err != nil {
			return nil, err
		}
		o := s.observe(p)
		if token == 0 || o.overtook(token) || o.awaitsRepair() || s.isVoid(name, token) { // it must follow the repairs
			token = s.newToken(o)
		}
		out := o.sync(token)
		if out.Done || out.Final || time.Now().After(deadline) {
			if signalErr != nil && !out.Done {
				out.Obstacle = cmp.Or(out.Obstacle, signalErr.Error())
			}
			return out, nil
		}
		if !signalled && o.allRun() { // a task with an older config would not wait for an added table
			signalled, signalErr = true, s.signalSync(ctx, p, token)
		}
		for _, target := range o.uncheckedTargets(token) {
			_ = s.cluster.Signal(ctx, target, api.Signal{Type: connectors.SyncSignal}) // the next poll repeats it
		}
		if err := backoff.Sleep(ctx, syncPoll); err != nil {
			return nil, err
		}
	}
}

// signalSync returns only refusals. A source that is too busy to answer gets the signal again in the next round.
func (s *Service) signalSync(ctx context.Context, p *Pipeline, token int64) error {
	signal := api.Signal{Type: connectors.SyncSignal, Data: fmt.Appendf(nil, `{"token":%d}`, token)}
	for _, m := range p.With(api.RoleSource) {
		if err := s.cluster.Signal(ctx, m.Name, signal); err != nil && fault.KindOf(err) != fault.Unavailable {
			return err
		}
	}
	return nil
}

// newToken returns a token above all earlier ones, even if the previous leader's clock was ahead.
func (s *Service) newToken(o observation) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastToken = max(s.lastToken+1, time.Now().UnixMilli())
	for _, target := range o.With(api.RoleTarget) {
		for _, source := range o.With(api.RoleSource) {
			s.lastToken = max(s.lastToken, o.synced(source, target)+1)
		}
	}
	return s.lastToken
}

// voidTokens makes running waits take a new token after resume. A sink withdraws the problem of a
// copy when its reload begins, so an earlier token would end a wait before the rows are back.
func (s *Service) voidTokens(o observation) (resume func()) {
	s.voided.Store(o.Spec.Name, int64(math.MaxInt64))
	return func() { s.voided.Store(o.Spec.Name, s.newToken(o)) }
}

func (s *Service) isVoid(pipeline string, token int64) bool {
	value, _ := s.voided.Load(pipeline)
	highest, _ := value.(int64)
	return token <= highest
}

// synced returns the highest token of a source that has reached a target.
func (o observation) synced(source, target Member) (token int64) {
	for _, task := range o.reports[target.Name].Tasks {
		token = max(token, task.Synced[source.Name])
	}
	return token
}

// overtook reports whether a token has passed changes that wait for a step, and so proves nothing.
func (o observation) overtook(token int64) bool {
	for _, target := range o.With(api.RoleTarget) {
		for _, source := range o.With(api.RoleSource) {
			if o.synced(Member{Name: api.OvertakingSync(source.Name)}, target) >= token {
				return true
			}
		}
	}
	return false
}

// uncheckedTargets returns the sinks that have passed a token, and have not checked their target since.
func (o observation) uncheckedTargets(token int64) (sinks []string) {
	isUnchecked := func(task api.TaskProgress) bool {
		return slices.ContainsFunc(o.With(api.RoleSource), func(source Member) bool {
			checked, isBehind := task.Synced[api.CheckedSync(source.Name)]
			return isBehind && checked < token && token <= task.Synced[source.Name]
		})
	}
	for _, target := range o.With(api.RoleTarget) {
		if slices.ContainsFunc(o.reports[target.Name].Tasks, isUnchecked) {
			sinks = append(sinks, target.Name)
		}
	}
	return sinks
}

func (o observation) sync(token int64) *api.PipelineSync {
	out, tables := &api.PipelineSync{Token: token}, o.tables()
	arrived := o.allRun() && len(o.withSpareTasks()) == 0 // their removal restarts the tasks
	for _, target := range o.With(api.RoleTarget) {
		for _, source := range o.With(api.RoleSource) {
			arrived = arrived && o.synced(source, target) >= token
		}
	}
	var behind []string
	for _, t := range tables {
		out.RowsLoaded += t.RowsLoaded
		// The token follows the reloads that earlier changes need, so a reload after it belongs to later changes.
		if t.State != api.TableStreaming && (t.State != api.TableReloading || !arrived) {
			behind = append(behind, t.Table)
		}
	}
	out.Obstacle, out.Final = o.obstacle(tables)
	switch {
	case !o.allRun():
		out.Waiting = "the connectors to start"
	case o.awaitsRepair():
		out.Waiting = "the repair of the copies"
	case len(behind) > 0:
		out.Waiting = enumerate(behind)
	case !arrived:
		out.Waiting = "the latest changes"
	case len(o.uncheckedTargets(token)) > 0:
		out.Waiting = "the check of the targets"
	default:
		out.Done = out.Obstacle == ""
	}
	return out
}

// obstacle returns a reason why the targets cannot become complete. final is true if no retry can remove it.
func (o observation) obstacle(tables []api.PipelineTable) (cause string, final bool) {
	// A comparison's finding stays until the next comparison, so it would also fail the wait for a repair.
	differs := map[[2]string]bool{}
	for id, proof := range o.proofs {
		if proof.Result == api.ProofDifferent {
			differs[[2]string{o.member(id.sink).Part, id.table}] = true
		}
	}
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
			return fmt.Sprintf("connector %s is paused or stopped; run %s", m.Name, o.resumeCommand()), m.State == paused
		}
		report := o.reports[m.Name]
		for _, p := range o.concerns(m) {
			final := p.Kind == health.Failed && report.Current && slices.ContainsFunc(report.Tasks, gaveUp)
			if final || p.Kind == health.Finding && p.Action == connectors.ActionReset {
				return describeProblem(o.problemOf(m, p)), len(o.remedies(m)) == 0
			}
			// Large transactions stall tasks.
			passes := p.Kind == health.Stalled || isPendingRepair(p) || p.Code == connectors.CodeOldValuesMissing
			blocksRepair := p.Code == connectors.CodeRepairUnconfirmed && o.awaitsRepair()
			if blocksRepair || !passes && !differs[[2]string{m.Part, p.Table}] {
				cause = cmp.Or(cause, describeProblem(o.problemOf(m, p)))
			}
		}
	}
	if cause == "" && !o.allRun() {
		cause = "its connectors do not start; see millrace cluster status"
	}
	return cause, false
}
