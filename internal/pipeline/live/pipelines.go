package live

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

// Pipelines reads the stored pipelines, and the reports of their connectors. It is safe for concurrent use.
type Pipelines struct {
	// Proofs returns the latest comparisons of a pipeline's tables. It is optional, and set before the first request.
	Proofs func(pipeline string) []api.TableProof
	// NoteKept tells the results of a sink's table that it keeps rows now. It is set together with
	// Proofs.
	NoteKept func(pipeline, sink, table string, rows int64)
	// Fleet has the supervisors while this node leads.
	Fleet supervisor.Fleet

	cluster stored.Cluster
	// supervised has the records of each pipeline with a supervisor, by its name.
	supervised sync.Map

	mu        sync.Mutex // guards: lastToken
	lastToken int64
}

// New returns the pipelines of a cluster.
func New(cluster stored.Cluster) *Pipelines { return &Pipelines{cluster: cluster} }

// IndexedCluster is a Cluster that tells when its state has changed.
type IndexedCluster interface {
	// Index returns the Raft index of the last command.
	Index() uint64
	// Names lists the pipelines without decoding them.
	Names() []string
}

// Request passes a user's command to a pipeline's controller, and returns when it is stored.
func (s *Pipelines) Request(
	ctx context.Context, name string, request control.Request, choose func(*control.Pipeline) ([]control.ID, error),
) error {
	sup, err := s.Supervisor(ctx, name)
	if err != nil {
		return err
	}
	if err = sup.Request(ctx, request, choose); errors.Is(err, supervisor.ErrStopped) {
		return fault.New(fault.Unavailable, "Pipeline %s: %v", name, err)
	}
	return err
}

// Kafka returns how to reach the cluster's brokers.
func (s *Pipelines) Kafka() kafka.Config { return s.cluster.Kafka() }

// FunctionsOf returns the functions of a pipeline, with their present scale.
func (s *Pipelines) FunctionsOf(p *stored.Pipeline) (functions []status.HostedFunction) {
	for _, m := range p.Members {
		if f, ok := status.HostedBy(p, m); ok {
			f.Scale = s.cluster.FunctionScale(f.Own[definition.KeyFunction])
			functions = append(functions, f)
		}
	}
	return functions
}

// Names lists the pipelines.
func (s *Pipelines) Names() (names []string) {
	if cluster, ok := s.cluster.(IndexedCluster); ok {
		return cluster.Names()
	}
	for _, p := range s.All() {
		names = append(names, p.Spec.Name)
	}
	return names
}

// Supervisor returns a pipeline's supervisor. It waits a while for a new leader to read the states of
// the copies.
func (s *Pipelines) Supervisor(ctx context.Context, name string) (*supervisor.Supervisor, error) {
	ctx, cancel := context.WithTimeout(ctx, RestartTime)
	defer cancel()
	for {
		if sup := s.Fleet.Get(name); sup != nil {
			return sup, nil
		}
		if _, err := s.Get(name); err != nil {
			return nil, err
		}
		if backoff.Sleep(ctx, SyncPoll) != nil {
			return nil, fault.New(fault.Unavailable, "The leader has not read the state of pipeline %s from Kafka yet: "+
				"repeat the request", name)
		}
	}
}

// WithHome returns a context in which connectors find the cluster's own Kafka.
func (s *Pipelines) WithHome(ctx context.Context) context.Context {
	return kafka.WithHome(ctx, s.cluster.Kafka())
}

// CarrierOf returns the stored carrier of a pipeline, or nil. Another pipeline may have its name.
func (s *Pipelines) CarrierOf(owner string) *stored.Pipeline {
	want := definition.CarrierSpec(api.PipelineSpec{Name: owner}, s.cluster.TopicPrefix())
	p, err := s.Get(want.Name)
	if err != nil || len(p.Spec.Sources) != 1 || p.Spec.Sources[0].URL != want.Sources[0].URL {
		return nil
	}
	return p
}

// All returns all pipelines, sorted by name.
func (s *Pipelines) All() []*stored.Pipeline { return s.cluster.Load("") }

// Get returns a pipeline.
func (s *Pipelines) Get(name string) (*stored.Pipeline, error) {
	if found := s.cluster.Load(name); name != "" && len(found) > 0 {
		return found[0], nil
	}
	return nil, fault.New(fault.NotFound, "Pipeline %s not found; millrace pipeline list shows all pipelines", name)
}

// TopicsOf returns the stream topics of a pipeline, and the topics with the state of its steps.
func (s *Pipelines) TopicsOf(p *stored.Pipeline) (topics []string) {
	for _, m := range p.Members {
		if m.Role != api.RoleTarget {
			topics = append(topics, m.Topic())
		}
		if definition.KeepsState(m.Config) || m.CompletesChanges() {
			topics = append(topics, s.cluster.StateTopic(m.Name))
		}
	}
	return topics
}

// Observe gathers the latest reports about a pipeline.
func (s *Pipelines) Observe(p *stored.Pipeline) status.Observation {
	o := status.Observation{
		Pipeline: p, Reports: map[string]stored.Report{}, Proofs: map[status.CopyID]*api.TableProof{},
		CopyStates: s.BoardOf(p.Spec.Name).States(),
	}
	if s.Proofs != nil {
		for _, proof := range s.Proofs(p.Spec.Name) {
			o.Proofs[status.CopyID{Source: proof.Source, Sink: proof.Sink, Table: proof.Table}] = &proof
		}
	}
	for _, m := range p.Members {
		o.Reports[m.Name] = s.cluster.Report(m.Name)
	}
	o.Wordings = status.NewWordings(p)
	return o
}

// RestartTime limits the wait for tasks that restart with a new config.
const RestartTime = 15 * time.Second

// Workers returns the number of live workers.
func (s *Pipelines) Workers() int { return s.cluster.Workers() }
