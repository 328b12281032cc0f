package pipelinecheck

import (
	"context"
	"sync"

	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
	"github.com/millrace/millrace/internal/verify/remote"
)

// A job's calls for the controller of its pipeline.
const (
	callCopy   = remote.Method[control.ID, copyState]("copy")
	callTell   = remote.Method[tellRequest, none]("tell")
	callRepair = remote.Method[[]control.ID, none]("repair")
	callIsOpen = remote.Method[control.Task, bool]("is-open")
	callClear  = remote.Method[control.Task, bool]("clear")
	callReport = remote.Method[reportRequest, *control.Task]("report")
	callPace   = remote.Method[control.Reading, control.Grant]("pace")
)

type copyState struct {
	Copy      control.Copy
	IsStalled bool
}

type tellRequest struct {
	ID    control.ID
	Input control.Input
}

type reportRequest struct {
	Task    control.Task
	Outcome control.Outcome
}

// controller is a worker's access to a pipeline's supervisor, and to the supervisor.Job of its
// orders. Its methods are theirs.
type controller struct{ leader *remote.Link }

func (c controller) Tell(id control.ID, in control.Input) {
	callTell.AskOrClose(c.leader, tellRequest{id, in})
}

func (c controller) IsOpen(task control.Task) bool { return callIsOpen.AskOrClose(c.leader, task) }

func (c controller) Pace(r control.Reading) control.Grant { return callPace.AskOrClose(c.leader, r) }

func (c controller) Clear(ctx context.Context, task control.Task) bool {
	stands, err := callClear.Call(ctx, c.leader, task)
	return err == nil && stands
}

func (c controller) Report(task control.Task, o control.Outcome) (repair control.Task, follows bool) {
	if next := callReport.AskOrClose(c.leader, reportRequest{task, o}); next != nil {
		return *next, true
	}
	return repair, false
}

func (c controller) Repair(ctx context.Context, ids []control.ID, work func(context.Context, []control.Task)) error {
	// work shares the caller's session, so it must not outlast the call, even if the link ends.
	var working sync.Mutex
	hasEnded := false
	orderRepairs.Handle(c.leader, func(ctx context.Context, tasks []control.Task) (none, error) {
		working.Lock()
		defer working.Unlock()
		if !hasEnded {
			work(ctx, tasks)
		}
		return none{}, nil
	})
	_, err := callRepair.Call(ctx, c.leader, ids)
	working.Lock()
	defer working.Unlock()
	hasEnded = true
	return err
}

// readCopy returns the zero state if sup is nil.
func readCopy(sup *supervisor.Supervisor, id control.ID) (state copyState) {
	if sup != nil {
		sup.Read(func(p *control.Pipeline) { state = copyState{p.Copy(id), p.IsStalled(id.Target)} })
	}
	return state
}

// serveSupervisor answers a job's calls for a supervisor, which may be nil.
func (c *Cluster) serveSupervisor(l *remote.Link, sup *supervisor.Supervisor) {
	callCopy.Answer(l, func(id control.ID) (copyState, error) { return readCopy(sup, id), nil })
	callTell.Answer(l, func(r tellRequest) (none, error) {
		if sup != nil {
			sup.Tell(r.ID, r.Input)
		}
		return none{}, nil
	})
	callRepair.Handle(l, func(ctx context.Context, ids []control.ID) (none, error) {
		if sup == nil {
			return none{}, supervisor.ErrStopped
		}
		ctx, abort := context.WithCancelCause(ctx)
		defer abort(nil)
		err := sup.Repair(ctx, ids, func(job *supervisor.Job, tasks []control.Task) {
			c.serveJob(l, job)
			if _, err := orderRepairs.Call(ctx, l, tasks); err != nil {
				abort(err)
			}
		})
		if ctx.Err() != nil {
			return none{}, context.Cause(ctx)
		}
		return none{}, err
	})
}

// serveJob lets a worker carry out the orders of a job.
func (c *Cluster) serveJob(l *remote.Link, job *supervisor.Job) {
	var cleared sync.Map // by control.ID: the tasks that may write, until their reports
	callIsOpen.Answer(l, func(task control.Task) (bool, error) { return job.IsOpen(task), nil })
	callPace.Answer(l, func(r control.Reading) (control.Grant, error) { return job.Pace(r), nil })
	callClear.Handle(l, func(ctx context.Context, task control.Task) (bool, error) {
		stands := job.Clear(ctx, task)
		if stands {
			cleared.Store(task.ID, task)
		}
		return stands, nil
	})
	callReport.Answer(l, func(r reportRequest) (*control.Task, error) {
		cleared.Delete(r.Task.ID)
		if repair, follows := job.Report(r.Task, r.Outcome); follows {
			return &repair, nil
		}
		return nil, nil
	})
	c.serveWrites(l, func() bool {
		for _, task := range cleared.Range {
			if job.IsOpen(task.(control.Task)) {
				return true
			}
		}
		return false
	})
}
