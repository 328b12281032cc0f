package pipeline

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/finished"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

// cleanTime limits the removal of one slot, and other work that may be left undone.
const cleanTime = 15 * time.Second

// Service manages the pipelines of a cluster. It is safe for concurrent use.
type Service struct {
	// IsDeterministic asks the function in a step's keys for its declaration. It is optional, like Proofs.
	IsDeterministic func(ctx context.Context, keys map[string]string) (bool, error)
	// Proofs returns the latest comparisons of a pipeline's tables. It is optional, and set before the first request.
	Proofs func(pipeline string) []api.TableProof
	// Comparisons returns the running ones. It is optional too.
	Comparisons func(pipeline string) []api.RunningComparison
	// Probe looks for emptied copies, and tells the supervisor. It is optional too.
	Probe func(context.Context, *Pipeline, *supervisor.Supervisor)
	// TakesTransactions asks the function in a step's keys for its kind. It is optional, like Proofs.
	TakesTransactions func(ctx context.Context, keys map[string]string) (bool, error)
	// SweepRates has the budgets of servers, as config.SweepRates returns them. It is optional, like Proofs.
	SweepRates map[string]int

	cluster Cluster
	surveys surveys
	// failedFinishes has a failedFinish for each pipeline whose interrupted change waits.
	failedFinishes sync.Map
	fleet          supervisor.Fleet
	// watchers has the *watcher of each pipeline with a supervisor.
	watchers sync.Map
	// carrierTokens has the latest carrierToken of each pipeline with reports.
	carrierTokens sync.Map

	mu        sync.Mutex               // guards: changing, lastToken
	changing  map[string]chan struct{} // by pipeline; closed at the end of the change
	lastToken int64
}

// NewService returns a service on a cluster.
func NewService(c Cluster) *Service {
	return &Service{cluster: c, changing: map[string]chan struct{}{}, surveys: surveys{latest: map[string]*survey{}}}
}

// All returns all pipelines, sorted by name.
func (s *Service) All() []*Pipeline { return s.cluster.Load("") }

// Get returns a pipeline.
func (s *Service) Get(name string) (*Pipeline, error) {
	if found := s.cluster.Load(name); name != "" && len(found) > 0 {
		return found[0], nil
	}
	return nil, fault.New(fault.NotFound, "Pipeline %s not found; millrace pipeline list shows all pipelines", name)
}

// lock waits until no other request changes a pipeline.
func (s *Service) lock(ctx context.Context, name string) (unlock func(), err error) {
	for {
		s.mu.Lock()
		other := s.changing[name]
		if other == nil {
			s.changing[name] = make(chan struct{})
			s.mu.Unlock()
			return func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				close(s.changing[name])
				delete(s.changing, name)
			}, nil
		}
		s.mu.Unlock()
		select {
		case <-other:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// modify calls f with an existing pipeline, under its lock.
func (s *Service) modify(ctx context.Context, name string, f func(p *Pipeline) error) error {
	unlock, err := s.lockSettled(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	p, err := s.Get(name)
	if err != nil {
		return err
	}
	if err := p.refuseOutdated(); err != nil {
		return err
	}
	return f(p)
}

// Put creates or changes a pipeline, unless its plan has errors. With createOnly it refuses an existing name.
func (s *Service) Put(ctx context.Context, spec api.PipelineSpec, createOnly bool) (*api.Pipeline, error) {
	if err := s.refuseCarrier(spec.Name); err != nil {
		return nil, err
	}
	return s.put(ctx, spec, createOnly)
}

func (s *Service) put(ctx context.Context, spec api.PipelineSpec, createOnly bool) (*api.Pipeline, error) {
	unlock, err := s.lockSettled(ctx, spec.Name)
	if err != nil {
		return nil, err
	}
	defer unlock()
	c, err := s.prepare(ctx, spec)
	switch {
	case err != nil:
		return nil, err
	case createOnly && c.action != api.PlanCreate:
		return nil, fault.New(fault.Conflict, "Pipeline %s already exists; to change it, use millrace apply", spec.Name)
	case c.action == api.PlanUnchanged:
		return c.old.Describe(), s.putCarrier(ctx, c)
	}
	plan := s.plan(ctx, c)
	s.planReports(ctx, c.next.Spec, plan)
	if err := Refusal(plan); err != nil {
		return nil, err
	}
	if c, err = s.approveFirst(ctx, c); err != nil {
		return nil, err
	}
	c.shareLoad(plan, s.cluster.Workers(), s.queueingMembers(c.next)...)
	if err := c.createSchemas(ctx); err != nil {
		return nil, err
	}
	if err := s.putCarrier(ctx, c); err != nil {
		return nil, err
	}
	out := c.next.Describe()
	out.Leftovers, err = s.carryOut(ctx, c)
	if err == nil && len(c.old.Spec.Reports) > 0 && len(spec.Reports) == 0 {
		out.Leftovers = append(out.Leftovers, s.retireCarrier(ctx, spec.Name)...)
	}
	return out, err
}

// cleanTargets removes the offsets and side tables of stopped sinks. These are harmless, so a failure is only reported.
func cleanTargets(ctx context.Context, p *Pipeline) (left []api.Leftover) {
	sinks := p.With(api.RoleTarget)
	errs := make([]error, len(sinks))
	var cleaning sync.WaitGroup
	for i, m := range sinks { // at once, because each target that hangs takes cleanTime
		cleaning.Go(func() { errs[i] = m.clean(ctx) })
	}
	cleaning.Wait()
	for i, m := range sinks {
		if err := errs[i]; err != nil {
			left = append(left, api.Leftover{
				Message: fmt.Sprintf("The target %q still has this pipeline's progress: %v", m.Part, err),
				Fix:     "Drop its tables " + ownTables + " when no pipeline or connector writes there any more.",
			})
		}
	}
	return left
}

// clean removes the objects of a stopped source or sink from its database.
func (m Member) clean(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, cleanTime)
	defer cancel()
	return m.call(func(p *connectors.Plugin, resolved settings) error {
		var task any
		if m.Role == api.RoleSource {
			task = p.NewSource()
		} else {
			task = p.NewSink()
		}
		if cleaner, ok := task.(connectors.Cleaner); ok {
			return cleaner.Clean(ctx, resolved)
		}
		return nil
	})
}

func sourceLeftovers(m Member) (left []api.Leftover) {
	if p, ok := connectors.Lookup(m.Config[config.ConnectorClass]); ok && p.Leaves != nil {
		for _, d := range p.Leaves(m.Config) {
			left = append(left, api.Leftover{Message: d.Message, Fix: d.Fix})
		}
	}
	return left
}

// topicsOf returns the stream topics of a pipeline, and the topics with the state of its steps.
func (s *Service) topicsOf(p *Pipeline) (topics []string) {
	for _, m := range p.Members {
		if m.Role != api.RoleTarget {
			topics = append(topics, m.Topic())
		}
		if keepsState(m.Config) || m.Config[connectors.CompleteChangesKey] != "" {
			topics = append(topics, s.cluster.StateTopic(m.Name))
		}
	}
	return topics
}

// releaseTopics deletes the topics of deleted connectors if remove is set. It returns the topics that remain.
func (s *Service) releaseTopics(ctx context.Context, p *Pipeline, remove bool) (left []api.Leftover) {
	ctx, cancel := context.WithTimeout(ctx, kafka.TopicChangeLimit)
	defer cancel()
	for _, m := range p.Members { // most have no such topic, so it is never listed as left
		if m.Config[config.ParkSecret] != "" && remove {
			_ = s.cluster.DeleteTopic(ctx, parked.Topic(m.Topic()))
		}
		if _, hasFunction := p.hostedBy(m); hasFunction && remove {
			_ = s.cluster.DeleteTopic(ctx, finished.Topic(s.cluster.StateTopic(m.Name)))
		}
	}
	for _, topic := range s.topicsOf(p) {
		if readers := s.strandedReaders(topic); len(readers) > 0 {
			left = append(left, readers...)
			continue
		}
		message := fmt.Sprintf("Topic %s is no longer used.", topic)
		if remove {
			err := s.cluster.DeleteTopic(ctx, topic)
			if err == nil {
				continue
			}
			message += fmt.Sprintf(" Kafka has not deleted it: %v.", err)
		}
		left = append(left, api.Leftover{Message: message, Fix: "Delete it with Kafka's tools."})
	}
	return left
}

// Pause pauses all connectors of a pipeline.
func (s *Service) Pause(ctx context.Context, name string) error {
	if err := s.pauseIntent(ctx, name); err != nil {
		return err
	}
	return s.modify(ctx, name, func(*Pipeline) error { return s.cluster.SetState(ctx, name, paused) })
}

// Resume resumes all connectors of a pipeline, and restarts their failed tasks.
func (s *Service) Resume(ctx context.Context, name string) error {
	return s.modify(ctx, name, func(p *Pipeline) error {
		// After a failed cut-over the pipeline still runs, and the next attempt needs its tasks.
		if slices.ContainsFunc(p.Members, func(m Member) bool { return m.State != running }) {
			if err := p.RefuseAfterCutover(); err != nil {
				return err
			}
		}
		for _, m := range p.Members {
			if err := s.cluster.RestartFailed(ctx, m.Name); err != nil {
				return err
			}
		}
		return s.cluster.SetState(ctx, name, running)
	})
}
