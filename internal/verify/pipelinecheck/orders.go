package pipelinecheck

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
	"github.com/millrace/millrace/internal/verify/remote"
)

// The leader's calls to a worker. executor.go answers them. orderOpen is the first on each link.
const (
	orderOpen    = remote.Method[openRequest, []string]("open")
	orderStep    = remote.Method[none, string]("step")
	orderBatch   = remote.Method[control.Batch, none]("batch")
	orderVerify  = remote.Method[none, []api.TableProof]("verify")
	orderRepairs = remote.Method[[]control.Task, none]("repairs")
	orderChanges = remote.Method[[]tableID, map[tableID]changeSummary]("changes")
	orderCompare = remote.Method[compareRequest, compareResponse]("compare")
	orderPreview = remote.Method[api.PreviewRequest, *api.PipelinePreview]("preview")
)

// stepEvery separates two questions about a worker's present step.
const stepEvery = 250 * time.Millisecond

type openRequest struct {
	Pipeline sentPipeline
	// Now is the leader's time.
	Now time.Time
	// Check is set for a user's comparison or cut-over.
	Check     *api.StartCheck
	IsPreview bool
}

// changeSummary has the fields of changes that a preparation needs. The keys stay on the worker.
type changeSummary struct {
	Since         preparation
	End, Count    int64
	Whole, Always string
}

type compareRequest struct {
	IDs   []tableID
	Quiet bool
}

type compareResponse struct {
	Tables []api.TableProof
	// Holds has result.holds of each pair.
	Holds map[tableID]bool
}

// request returns the request for a session on a worker. It completes open.
func (s *Service) request(p *stored.Pipeline, open openRequest) remote.Request {
	r := remote.Request{Key: p.Spec.Name}
	for _, m := range p.Members {
		if m.Role != api.RoleTarget || !m.AsTarget().Events {
			c := remote.Connector{Name: m.Name, Config: m.Config, IsSource: m.Role == api.RoleSource}
			r.Connectors = append(r.Connectors, c)
		}
	}
	r.Prepare = func(ctx context.Context, l *remote.Link) ([]string, error) {
		if !open.IsPreview {
			sup, _ := s.cluster.Supervisor(ctx, p.Spec.Name) // a comparison needs none
			s.cluster.serveSupervisor(l, sup)
			s.cluster.serveFacts(l)
			s.serveResults(l, p.Spec.Name)
		}
		complete := open
		complete.Pipeline, complete.Now = packPipeline(p), time.Now()
		return orderOpen.Call(ctx, l, complete)
	}
	return r
}

// Work has a worker carry out a batch of comparisons, and the repairs that the controller orders
// after them. The orders of a lost worker stay open, so the supervisor starts another job for them.
func (s *Service) Work(ctx context.Context, p *stored.Pipeline, job *supervisor.Job, batch control.Batch) {
	if batch.Lane.Class == control.ChangedKeys {
		p = withEndsOf(p, batch.Tasks)
	} else {
		p = withTargets(p, batch.Tasks)
	}
	log := s.cluster.Log.With("pipeline", p.Spec.Name)
	placed, err := s.cluster.Workers.Open(ctx, s.request(p, openRequest{}))
	if err == nil {
		defer placed.Close()
		log = log.With("worker", placed.Node)
		s.track(p.Spec.Name, placed)
		s.cluster.serveJob(placed.Link, job)
		_, err = orderBatch.Call(ctx, placed.Link, batch)
	}
	if err != nil && ctx.Err() == nil {
		log.Warn("a comparison was interrupted; trying again", "err", err)
	}
}

// runningJob is the leader's view of a job on a worker.
type runningJob struct {
	*remote.Job
	pipeline string
	step     atomic.Value
}

func (j *runningJob) latestStep() string {
	step, _ := j.step.Load().(string)
	return step
}

// track shows a job in the status until it is closed.
func (s *Service) track(pipeline string, job *remote.Job) *runningJob {
	running := &runningJob{Job: job, pipeline: pipeline}
	s.running.Store(running, nil)
	job.Cleanup(func() { s.running.Delete(running) })
	job.Every(stepEvery, func() { running.step.Store(orderStep.AskOrClose(job.Link, none{})) })
	return running
}

// Comparisons returns the running comparisons of a pipeline.
func (s *Service) Comparisons(pipeline string) (list []api.RunningComparison) {
	for key := range s.running.Range {
		job := key.(*runningJob)
		if step := job.latestStep(); job.pipeline == pipeline && step != "" {
			list = append(list, api.RunningComparison{Node: job.Node, Step: step, Fallback: job.Fallback})
		}
	}
	slices.SortFunc(list, func(a, b api.RunningComparison) int { return cmp.Compare(a.Step, b.Step) })
	return list
}

// withWorker runs a user's check, and starts it again if its worker is lost.
func (r *checkRun) withWorker(ctx context.Context, run func(context.Context) error) error {
	request, empty := r.service.request(r.pipeline, openRequest{Check: &r.in}), r.out
	request.Patience = remote.UserPatience
	r.announce("waiting for a worker")
	return r.cluster.Workers.Run(ctx, request, func(job *remote.Job) error {
		r.worker, r.out, r.watch = r.service.track(r.pipeline.Spec.Name, job), empty, stopwatch{}
		return run(ctx)
	})
}

func (r *checkRun) verifyOnWorker(ctx context.Context) error {
	return r.withWorker(ctx, func(ctx context.Context) error {
		r.step(r.worker.latestStep)
		tables, err := orderVerify.Call(ctx, r.worker.Link, none{})
		r.out.Tables = append(r.out.Tables, tables...)
		return err
	})
}

// findChangesOnWorker runs findChanges. The leader's session gets the changes without their keys.
func (r *checkRun) findChangesOnWorker(ctx context.Context, pairs []*pair) error {
	r.step(r.worker.latestStep)
	found, err := orderChanges.Call(ctx, r.worker.Link, idsOf(pairs))
	r.changes = map[tableID]*changes{}
	for id, c := range found {
		r.changes[id] = &changes{since: c.Since, end: c.End, count: c.Count, whole: c.Whole, always: c.Always}
	}
	return err
}

// compareOnWorker runs compareAll.
func (r *checkRun) compareOnWorker(ctx context.Context, pairs []*pair) error {
	r.step(r.worker.latestStep)
	found, err := orderCompare.Call(ctx, r.worker.Link, compareRequest{IDs: idsOf(pairs), Quiet: r.quiet})
	r.out.Tables, r.holds = append(r.out.Tables, found.Tables...), found.Holds
	return err
}
