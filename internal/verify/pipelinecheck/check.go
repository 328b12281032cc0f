package pipelinecheck

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

const (
	// checksKept bounds the checks in memory, including running checks.
	checksKept = 16
	checkTime  = 48 * time.Hour
)

// check is a run that a user has started. The service's lock guards out and step.
type check struct {
	pipeline string
	in       api.StartCheck
	out      api.Check
	step     func() string
	stop     context.CancelFunc
}

// StartCheck starts a comparison or cut-over, which continues after ctx has ended.
func (s *Service) StartCheck(ctx context.Context, name string, in api.StartCheck) (*api.Check, error) {
	all := s.cluster.Pipelines()
	at := slices.IndexFunc(all, func(p *stored.Pipeline) bool { return p.Spec.Name == name })
	if at < 0 {
		return nil, fault.New(fault.NotFound, "Pipeline %s not found", name)
	}
	if err := validateCheck(all[at], in); err != nil {
		return nil, err
	}
	c := &check{pipeline: name, in: in, out: api.Check{ID: rand.Text(), Tables: []api.TableProof{}}}
	ctx, c.stop = context.WithTimeout(context.WithoutCancel(ctx), checkTime)
	id, err := s.addCheck(c)
	if id == c.out.ID {
		go s.runCheck(ctx, all[at], c) // StopChecks ends it
	} else {
		c.stop()
	}
	if err != nil {
		return nil, err
	}
	return s.Check(name, id)
}

// validateCheck returns an error if a pipeline cannot serve a request.
func validateCheck(p *stored.Pipeline, in api.StartCheck) error {
	switch name := p.Spec.Name; {
	case in.RowsPerSecond < 0:
		return fault.New(fault.Invalid, "The number of rows per second cannot be negative")
	case !in.Cutover && (in.Prepare || in.Reverse):
		return fault.New(fault.Invalid, "The fields prepare and reverse need cutover")
	case in.Cutover && (in.Repair || len(in.Tables) > 0):
		return fault.New(fault.Invalid, "A cut-over covers all tables, and does not repair them")
	case in.Cutover && !slices.ContainsFunc(p.With(api.RoleTarget), takesCutover):
		return fault.New(fault.Invalid,
			"Pipeline %s has no mirror in MySQL, MariaDB or PostgreSQL to cut over to", name)
	case in.Cutover && slices.ContainsFunc(p.With(api.RoleSource), lacksSQL):
		return fault.New(fault.Invalid, "A cut-over needs SQL sources, but pipeline %s has another source. "+
			"Stop the writes, and run millrace pipeline verify and millrace pipeline pause", name)
	case (in.Repair || in.Prepare) && p.CutOver:
		return p.RefuseAfterCutover()
	}
	return nil
}

// addCheck returns the check's ID, or that of a cut-over which already serves the same request.
func (s *Service) addCheck(c *check) (id string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if running := s.runningCutover(c); running != nil {
		return running.out.ID, nil
	}
	if len(s.checks) == checksKept {
		at := slices.IndexFunc(s.checks, func(o *check) bool { return o.out.Done })
		if at < 0 {
			return "", fault.New(fault.Conflict, "%d checks are already running; wait until one has ended", checksKept)
		}
		s.checks = slices.Delete(s.checks, at, at+1)
	}
	s.checks = append(s.checks, c)
	return c.out.ID, nil
}

// withCheck calls f under the lock.
func (s *Service) withCheck(pipeline, id string, f func(*check)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.checks {
		if c.pipeline == pipeline && c.out.ID == id {
			f(c)
			return nil
		}
	}
	return fault.New(fault.NotFound, "The leader has no check %s of pipeline %s; start it again", id, pipeline)
}

// Check returns a copy of a check's state.
func (s *Service) Check(pipeline, id string) (*api.Check, error) {
	out := &api.Check{}
	return out, s.withCheck(pipeline, id, func(c *check) {
		*out = c.out
		if out.Tables = slices.Clone(out.Tables); c.step != nil {
			out.Step = c.step()
		}
	})
}

// StopCheck interrupts a check.
func (s *Service) StopCheck(pipeline, id string) error {
	return s.withCheck(pipeline, id, func(c *check) { c.stop() })
}

// StopChecks interrupts and forgets all checks. A node calls it when it no longer leads.
func (s *Service) StopChecks() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.checks {
		c.stop()
	}
	s.checks = nil
}

// checkRun is the state of a check that belongs to its goroutine. The leader and the worker each have one.
type checkRun struct {
	*session
	service *Service
	in      api.StartCheck
	out     api.Check
	// results are those of the latest compareAll.
	results map[tableID]result
	// The remaining fields belong to the leader. holds is that of the latest compareResponse.
	worker *runningJob
	holds  map[tableID]bool
	watch  stopwatch
}

func (s *Service) newCheckRun(open *session, in api.StartCheck) *checkRun {
	open.except, open.rowsPerSecond, open.strict = slices.Concat(open.except, in.Except), in.RowsPerSecond, in.Cutover
	return &checkRun{session: open, service: s, in: in}
}

func (s *Service) runCheck(ctx context.Context, p *stored.Pipeline, c *check) {
	defer c.stop()
	open := &session{cluster: &s.cluster, pipeline: p}
	if c.in.Cutover { // the leader itself changes the schemas
		open = s.cluster.open(ctx, p)
	}
	defer open.close()
	r := s.newCheckRun(open, c.in)
	r.out = c.out
	r.step = func(step func() string) {
		s.mu.Lock()
		defer s.mu.Unlock()
		c.step = step
	}
	run := r.verifyOnWorker
	if c.in.Cutover {
		run = r.cutOver
	}
	if err := s.guard(func() error { return run(ctx) }); ctx.Err() != nil {
		r.out.Error = "the check was stopped"
	} else if err != nil {
		r.out.Error = r.explain(err)
	}
	r.out.Done = true
	s.mu.Lock()
	defer s.mu.Unlock()
	c.out, c.step = r.out, nil
}

func (p *pair) named(name string) bool {
	_, short, _ := strings.Cut(p.id.table, ".")
	return name == p.id.table || name == short || p.id.table == "*"
}

func (r *checkRun) verify(ctx context.Context) error {
	pairs := r.survey(ctx)
	callSurveyed.AskOrClose(r.cluster.leader, idsOf(pairs))
	for _, name := range r.in.Tables {
		if !slices.ContainsFunc(pairs, func(p *pair) bool { return p.named(name) }) {
			return fmt.Errorf("the pipeline has no table %s", name)
		}
	}
	pairs = where(pairs, func(p *pair) bool { return len(r.in.Tables) == 0 || slices.ContainsFunc(r.in.Tables, p.named) })
	r.announce("waiting for the targets")
	if err := r.wait(ctx, pairs); err != nil {
		return fmt.Errorf("the changes do not reach the target: %w", err)
	}
	return r.compareAll(ctx, pairs)
}

// compareAll returns nil only if all pairs that the user has not excluded are equal.
func (r *checkRun) compareAll(ctx context.Context, pairs []*pair) (err error) {
	results := map[tableID]result{}
	r.results = results
	keep := func(p result) {
		results[p.id()] = p
		if r.isFull(p) {
			p.OnlyChanges, p.WholeBecause = false, ""
			r.service.record(r.pipeline.Spec.Name, p)
		}
	}
	r.prove(ctx, pairs, time.Time{}, func(p result) {
		keep(p)
		if r.isFull(p) || r.in.Repair && p.Result == api.ProofDifferent {
			var outcome control.Outcome
			r.describe(ctx, p, &outcome)
			r.controller().Tell(copyOf(r.pipeline, p.id()), control.Input{Outcome: &outcome})
		}
	})
	if r.in.Repair {
		err = r.repairAll(ctx, pairs, keep)
	}
	pairs = r.withoutHelpers(pairs)
	counts := tally{}
	for _, p := range pairs {
		proof := results[p.id].TableProof
		if proof.Result == "" {
			proof = api.TableProof{
				Source: p.id.source, Sink: p.id.sink, Table: p.id.table, Result: api.ProofUnknown,
				Reason: "the source has dropped or renamed the table meanwhile, or the check was stopped",
			}
		}
		r.out.Tables = append(r.out.Tables, proof.Shown())
		if r.in.Prepare && results[p.id].holds() {
			counts.add(p.id, api.ProofEqual)
		} else if !r.omits(p.id.table) && !errors.Is(p.err, errNoTables) && !p.sink.AsTarget().Log {
			counts.add(p.id, proof.Result)
		}
	}
	if len(counts) == 0 {
		return cmp.Or(err, errors.New("the pipeline has no tables to compare"))
	}
	return errors.Join(err, counts.failure())
}

// isFull reports whether a result counts for the status. Neither further exceptions nor a few equal rows
// may end an alert.
func (r *checkRun) isFull(p result) bool {
	return len(r.in.Except) == 0 && p.Table != "*" && (!p.OnlyChanges || p.Result == api.ProofDifferent)
}

// repairAll confirms the repair of the pairs that are wrong, and runs its jobs with the user's settings.
func (r *checkRun) repairAll(ctx context.Context, pairs []*pair, keep func(result)) error {
	var ids []control.ID
	for _, p := range pairs {
		ids = append(ids, copyOf(r.pipeline, p.id))
	}
	known, job := r.results, r.controller()
	var failure error
	err := job.Repair(ctx, ids, func(ctx context.Context, tasks []control.Task) {
		run := &jobRun{session: r.session, service: r.service, job: job, keep: keep, narrowed: len(r.in.Except) > 0}
		run.recoverCopies(ctx, tasks, known)
		known, failure = nil, run.failure
		r.announce("reloading the tables that differ")
	})
	return cmp.Or(failure, err)
}
