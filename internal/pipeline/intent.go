package pipeline

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/network/backoff"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// Intent is the rest of a change that stops connectors. It is stored with the pipeline before
// anything stops, and each stage can be repeated, so any leader can finish the change.
//
//	stop ──► start ──► (none)      delete ──► (no pipeline)
//
// One Raft command stores the next definition and the stage start. Nothing is removed before it, so
// the stage stop can be undone. An intent has secrets, as the spec does: never show or log it.
type Intent struct {
	Stage stage `json:"stage"`
	// Before and After have the states of the connectors without and with the change.
	Before states `json:"before,omitempty"`
	After  states `json:"after,omitempty"`
	// Next is set in the stage stop.
	Next *successor `json:"next,omitempty"`
	// Replaced has, in the stage start, the former connectors whose objects and topics may remain.
	Replaced []Member `json:"replaced,omitempty"`
	// Moved has, in that stage, the former configs of the sources that continue on another server.
	Moved []Member `json:"moved,omitempty"`
	// Clean makes the stage delete remove slots, publications and topics.
	Clean bool `json:"clean,omitempty"`
	// Replay is set in the stage replay.
	Replay *replay `json:"replay,omitempty"`
}

type stage string

const (
	stageStop   stage = "stop"
	stageStart  stage = "start"
	stageDelete stage = "delete"
)

// successor has the parts of a pipeline that a change replaces.
type successor struct {
	Spec     api.PipelineSpec `json:"spec"`
	ID       string           `json:"id"`
	Members  []Member         `json:"members"`
	Skipped  []string         `json:"skipped,omitempty"`
	Switched []string         `json:"switched,omitempty"`
	Moved    []Member         `json:"moved,omitempty"`
	// Shapes is set only for a change that ends an era.
	Shapes sourceShapes `json:"shapes,omitempty"`
	// Detail describes the change in the cluster's history.
	Detail string `json:"detail"`
}

// states has target states by connector.
type states map[string]commandv1.TargetState

// finishRetry spaces the leader's attempts at a change, because failed logins can lock an account.
var finishRetry = backoff.Policy{Min: time.Second, Max: 2 * time.Minute}

// failedFinish is the leader's last attempt at the intent with a Raft index.
type failedFinish struct {
	index    uint64
	err      error
	attempts int
	retryAt  time.Time
}

// FinishChange continues an interrupted change of a pipeline, which can take minutes. It returns at
// once if there is none, or if a request is changing the pipeline. After a failure it returns the
// same error until the next attempt is due. The error is meant for users, and includes the advice.
func (s *Service) FinishChange(ctx context.Context, name string) error {
	if s.unfinished(name) == nil {
		s.failedFinishes.Delete(name)
		return nil
	}
	unlock, free := s.tryLock(ctx, name)
	if !free {
		return nil
	}
	defer unlock()
	p := s.unfinished(name)
	switch {
	case p == nil:
		return nil
	case p.Intent == nil:
		return s.continueRestored(ctx, p)
	}
	value, _ := s.failedFinishes.Load(name)
	last, _ := value.(failedFinish)
	if last.index != p.Index {
		last = failedFinish{}
	}
	if time.Now().Before(last.retryAt) {
		return last.err
	}
	err := s.finish(ctx, p)
	switch {
	case err == nil:
		return nil
	case fault.KindOf(err) == fault.Conflict && p.Intent.Stage == stageStop && s.abandon(ctx, name):
		return fault.New(fault.Conflict, "An interrupted change was undone. %v", err)
	}
	err = fault.New(fault.Unavailable, "An interrupted change is not finished yet, and the leader tries again: %v", err)
	retryAt := time.Now().Add(finishRetry.Delay(last.attempts))
	s.failedFinishes.Store(name, failedFinish{p.Index, err, last.attempts + 1, retryAt})
	return err
}

// unfinished returns a pipeline if it exists and is Changing, and otherwise nil.
func (s *Service) unfinished(name string) *Pipeline {
	if p, err := s.Get(name); err == nil && p.Changing() {
		return p
	}
	return nil
}

// tryLock is lock without the wait.
func (s *Service) tryLock(ctx context.Context, name string) (unlock func(), ok bool) {
	ended, cancel := context.WithCancel(ctx)
	cancel()
	unlock, err := s.lock(ended, name)
	return unlock, err == nil
}

// lockSettled locks a pipeline for a request. It first finishes an interrupted change, or undoes it.
func (s *Service) lockSettled(ctx context.Context, name string) (unlock func(), err error) {
	if unlock, err = s.lock(ctx, name); err != nil {
		return nil, err
	}
	if p := s.unfinished(name); p != nil && p.Intent != nil {
		ctx := context.WithoutCancel(ctx)
		if err := s.finish(ctx, p); err != nil && !s.abandon(ctx, name) {
			unlock()
			return nil, err
		}
	}
	return unlock, nil
}

// finish runs the remaining stages of an interrupted change. The caller holds the lock.
func (s *Service) finish(ctx context.Context, p *Pipeline) (err error) {
	switch p.Intent.Stage {
	case stageStop:
		if p, err = s.repeatStop(ctx, p); err == nil {
			_, err = s.startSuccessor(ctx, p)
		}
	case stageStart:
		_, err = s.startSuccessor(ctx, p)
	case stageReplay:
		err = s.rewindSenders(ctx, p)
	case stageDelete:
		_, err = s.finishDelete(ctx, p)
	default:
		err = fault.New(fault.Unavailable, "A later version has begun a change of pipeline %s: upgrade the leader",
			p.Spec.Name)
	}
	return err
}

// abandon gives up a change whose definition is not stored yet, and reports whether it has. After
// a deletion the pipeline stays stopped, because a slot may be gone.
func (s *Service) abandon(ctx context.Context, name string) bool {
	p := s.unfinished(name)
	if p == nil || p.Intent == nil || !slices.Contains([]stage{stageStop, stageDelete, stageReplay}, p.Intent.Stage) {
		return false
	}
	err := s.restart(ctx, p, p.Intent.Before)
	if err == nil {
		_, err = s.storeIntent(ctx, p, nil, "")
	}
	return err == nil
}

// storeIntent stores a pipeline with an intent, or with none, and returns the stored pipeline.
func (s *Service) storeIntent(ctx context.Context, p *Pipeline, intent *Intent, detail string) (*Pipeline, error) {
	next := *p
	next.Intent = intent
	if err := s.cluster.Store(ctx, &next, detail); err != nil {
		return nil, err
	}
	return s.Get(p.Spec.Name)
}

// restart gives the stopped connectors their wanted states. It leaves the others alone.
func (s *Service) restart(ctx context.Context, p *Pipeline, wanted states) error {
	due := slices.DeleteFunc(slices.Clone(p.Members), func(m Member) bool {
		state, known := wanted[m.Name]
		return m.State != stopped || !known || state == stopped
	})
	differs := func(m Member) bool { return wanted[m.Name] != wanted[due[0].Name] }
	if len(due) > 0 && len(due) == len(p.Members) && !slices.ContainsFunc(due, differs) {
		return s.cluster.SetState(ctx, p.Spec.Name, wanted[due[0].Name])
	}
	for _, m := range due {
		if err := s.cluster.SetConnectorState(ctx, m.Name, wanted[m.Name]); err != nil {
			return err
		}
	}
	return nil
}

// pauseIntent makes an interrupted change end with paused connectors.
func (s *Service) pauseIntent(ctx context.Context, name string) error {
	unlock, err := s.lock(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	p := s.unfinished(name)
	if p == nil || p.Intent == nil {
		return nil
	}
	intent := *p.Intent
	intent.Before, intent.After = intent.Before.paused(), intent.After.paused()
	_, err = s.storeIntent(ctx, p, &intent, "")
	return err
}

// paused returns a copy in which no connector runs.
func (all states) paused() states {
	out := states{}
	for name, state := range all {
		if state == running {
			state = paused
		}
		out[name] = state
	}
	return out
}

func (p *Pipeline) states() states {
	all := states{}
	for _, m := range p.Members {
		all[m.Name] = m.State
	}
	return all
}

func (p *Pipeline) isStopped() bool {
	return !slices.ContainsFunc(p.Members, func(m Member) bool { return m.State != stopped })
}

// RefuseWhileChanging guards the requests that would start single connectors of a pipeline.
func (p *Pipeline) RefuseWhileChanging() error {
	if p.Intent != nil {
		return fault.New(fault.Conflict, "Pipeline %s is being changed; repeat the request afterwards", p.Spec.Name)
	}
	return p.refuseOutdated()
}
