package pipelinecheck

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/cutover"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
	"github.com/millrace/millrace/internal/telemetry/health"
	"github.com/millrace/millrace/internal/verify/derive"
	"github.com/millrace/millrace/internal/verify/remote"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// KeyPrefix begins the keys of stored results.
const KeyPrefix = "table/"

// Cluster gives access to the leader's pipelines and connectors. On a worker, it has only the
// fields for Serve, and the fields set by the method withLeaderLink.
type Cluster struct {
	// Node is the ID of this node.
	Node        string
	Workers     *remote.Dispatcher
	Pipelines   func() []*stored.Pipeline
	Pause       func(ctx context.Context, pipeline string) error
	MarkCutover func(ctx context.Context, p *stored.Pipeline) error
	Progress    func(connector string) (*api.Progress, error)
	Signal      func(ctx context.Context, connector string, s api.Signal) error
	// Store passes a result to later leaders without waiting. nil deletes the key.
	Store  func(key string, value []byte)
	Log    *slog.Logger
	Status func(pipeline string) (*api.PipelineStatus, error)
	// Steps has the Runtime and the Dir. Each comparison and preview gets a copy.
	Steps derive.Engine
	// Effects is nil on the leader. OffsetsTopic has the notes that it caches.
	Effects      *EffectCache
	OffsetsTopic string
	// AskSink returns when a pipeline's sink has carried out a request.
	AskSink func(ctx context.Context, sink string, request guard.Request) error
	Draft   func(ctx context.Context, name string, spec *api.PipelineSpec) (*stored.Pipeline, error)
	Kafka   func() kafka.Config
	// StopConnector returns when no task of the connector runs.
	StopConnector func(ctx context.Context, connector string) error
	SetState      func(ctx context.Context, connector string, state commandv1.TargetState) error
	PlanReverse   func(ctx context.Context, p *stored.Pipeline, copies planning.Copies) (*cutover.Reversal, error)
	Pipeline      func(name string) (*stored.Pipeline, error)
	Supervisor    func(ctx context.Context, pipeline string) (*supervisor.Supervisor, error)
	NewToken      func(passed int64) int64
	Findings      func(sink string) []health.Problem
	ReportSchema  func(pipeline string, problems []api.PipelineProblem)

	// leader, tableProgress and leaderAhead are set only on a worker.
	leader        *remote.Link
	tableProgress func(tableRequest) (*api.Progress, error)
	leaderAhead   time.Duration
}

// Service holds the latest result of each table, and the checks that users have started. A worker
// has a Service for each job, which reads and writes the leader's results.
type Service struct {
	cluster Cluster
	// leads is set during a term, in which the service has the entries of earlier leaders.
	leads atomic.Bool
	// running has each *runningJob as a key.
	running sync.Map

	mu sync.Mutex // guards: all below
	// entries has the tables of each pipeline.
	entries map[string]map[tableID]entry
	checks  []*check
	// altering has the pipelines whose targets get indexes or a cut-over right now.
	altering map[string]bool
}

// New returns a service without results.
func New(c Cluster) *Service {
	return &Service{cluster: c, entries: map[string]map[tableID]entry{}, altering: map[string]bool{}}
}

// BeginTerm takes the results of earlier leaders. The node calls end when it no longer leads.
func (s *Service) BeginTerm(stored map[string][]byte) (end func()) {
	s.restore(stored)
	s.forgetReplaced()
	s.leads.Store(true)
	return func() { s.leads.Store(false) }
}

// Findings returns the problems of a sink's copies.
func (s *Service) Findings(sink string) []health.Problem { return s.cluster.Findings(sink) }

// Forget deletes the results of a pipeline.
func (s *Service) Forget(pipeline string) {
	s.forget(func(e entry) bool { return e.Pipeline == pipeline })
}

// forgetReplaced deletes the results of the connectors that no longer exist.
func (s *Service) forgetReplaced() {
	members := map[string]bool{}
	for _, p := range s.cluster.Pipelines() {
		for _, m := range p.Members {
			members[m.Name] = true
		}
	}
	s.forget(func(e entry) bool { return !members[e.Proof.Sink] || !members[e.Proof.Source] })
}

// tableID names a table's copy by its connectors, and the table's schema.name.
type tableID struct{ source, sink, table string }

// pipeline returns the pipeline's name, with which the names of its connectors begin.
func (id tableID) pipeline() string {
	name, _, _ := strings.Cut(id.sink, ".")
	return name
}

func (id tableID) key() string { return KeyPrefix + id.sink + "/" + id.source + "/" + id.table }

// entry has the stored results of the jobs for a copy. Other versions read it. Earlier releases have
// also used the names cause, gap, missed, excused and emptied.
type entry struct {
	Pipeline string `json:"pipeline"`
	// Proof has no Result before the first comparison.
	Proof api.TableProof `json:"proof"`
	// Swept has the result of the latest sweep while Proof shows a difference among changed keys.
	Swept *api.TableProof `json:"swept,omitempty"`
	// Visited is the end of the latest work on the table.
	Visited time.Time `json:"visited"`
	// Indexed is set if the copy may have got indexes. Indexes is the checksum of the source's when it got them all.
	Indexed bool   `json:"indexed,omitempty"`
	Indexes uint32 `json:"indexes,omitempty"`
	// Checkpoint is nil unless a comparison has been interrupted.
	Checkpoint *checkpoint `json:"checkpoint,omitempty"`
	// Probe is nil unless the copy is a SQL table whose first comparison has been due.
	Probe *probe `json:"probe,omitempty"`
	// Prepared is nil unless a cut-over has been prepared.
	Prepared *preparation `json:"prepared,omitempty"`
	// Cursor is only set in the entry of cursorID, which stands for no copy.
	Cursor *cursor `json:"cursor,omitempty"`
}

func (e entry) id() tableID { return tableID{e.Proof.Source, e.Proof.Sink, e.Proof.Table} }

func (s *Service) entry(id tableID) entry {
	if l := s.cluster.leader; l != nil {
		e, _ := fetchEntry(l, id)
		return e
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.entries[id.pipeline()][id]
}

// set needs the lock.
func (s *Service) set(e entry) {
	if s.entries[e.id().pipeline()] == nil {
		s.entries[e.id().pipeline()] = map[tableID]entry{}
	}
	s.entries[e.id().pipeline()][e.id()] = e
}

// update changes and stores an entry. On a worker, change may run more than once.
func (s *Service) update(pipeline string, id tableID, change func(*entry)) {
	if l := s.cluster.leader; l != nil {
		updateOnLeader(l, id, change)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[id.pipeline()][id]
	change(&e)
	s.store(pipeline, id, e)
}

// store needs the lock.
func (s *Service) store(pipeline string, id tableID, e entry) {
	e.Pipeline, e.Proof.Source, e.Proof.Sink, e.Proof.Table = pipeline, id.source, id.sink, id.table
	s.set(e)
	value, _ := json.Marshal(e) // strings and numbers always encode
	s.cluster.Store(id.key(), value)
}

// record stores a result. Neither an older result nor a failed comparison hides a known difference.
func (s *Service) record(pipeline string, p result) {
	s.update(pipeline, p.id(), func(e *entry) {
		e.Visited, e.Checkpoint = s.cluster.now(), nil
		if p.Repaired && p.RepairedRows > 0 {
			e.Proof.LastRepair = &api.TableRepair{AsOfUnixMS: p.AsOfUnixMS, Rows: p.RepairedRows}
		}
		p.LastRepair = e.Proof.LastRepair
		failed := p.Result == api.ProofUnknown && p.cause != causeOmitted && !p.afterReload
		if p.AsOfUnixMS < e.Proof.AsOfUnixMS || failed && e.Proof.Result == api.ProofDifferent {
			return
		}
		p.EqualUnixMS = max(p.EqualUnixMS, e.Proof.EqualUnixMS)
		e.Proof, e.Swept = p.TableProof, nil
	})
}

// remove removes one entry.
func (s *Service) remove(id tableID) {
	if l := s.cluster.leader; l != nil {
		callRemove.AskOrClose(l, id)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.entries[id.pipeline()], id)
	s.cluster.Store(id.key(), nil)
}

// forget removes the entries that meet a condition.
func (s *Service) forget(gone func(entry) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, tables := range s.entries {
		for id, e := range tables {
			if gone(e) {
				delete(tables, id)
				s.cluster.Store(id.key(), nil)
			}
		}
		if len(tables) == 0 {
			delete(s.entries, name)
		}
	}
}

// restore adds stored entries, unless this node has newer ones.
func (s *Service) restore(stored map[string][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, value := range stored {
		var e entry
		if json.Unmarshal(value, &e) == nil && !e.Visited.Before(s.entries[e.id().pipeline()][e.id()].Visited) {
			s.set(e)
		}
	}
}

// Proofs returns the latest results of a pipeline's tables, in no order.
func (s *Service) Proofs(pipeline string) (list []api.TableProof) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.entries[pipeline] {
		if e.Pipeline == pipeline && e.Proof.Result != "" {
			list = append(list, e.Proof.Shown())
		}
	}
	return list
}

// NoteKept adds rows that an undo has put back to the latest results of a sink's table. Its next
// comparison may be far off.
func (s *Service) NoteKept(pipeline, sink, table string, rows int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, e := range s.entries[pipeline] {
		if id.sink == sink && id.table == table && e.Proof.KeptRows < rows {
			e.Proof.KeptRows = rows
			s.store(pipeline, id, e)
		}
	}
}

// guard logs a panic and returns it as an error, so that it does not end the node (I9).
func (s *Service) guard(run func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the check panicked: %v", cause)
			s.cluster.Log.Error("a check of a pipeline panicked", "err", cause, "stack", string(debug.Stack()))
		}
	}()
	return run()
}

// claimTargets reserves a pipeline's targets for DDL. It returns nil if they are reserved already.
func (s *Service) claimTargets(pipeline string) (release func()) {
	if l := s.cluster.leader; l != nil {
		return claimOnLeader(l)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.altering[pipeline] {
		return nil
	}
	s.altering[pipeline] = true
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.altering, pipeline)
	}
}

// cutOver reports whether a pipeline has begun a cut-over. A reload would then destroy the application's new rows.
func (s *Service) cutOver(name string) bool {
	p, err := s.cluster.Pipeline(name)
	return err == nil && p.CutOver
}

// forgetDropped removes the results of tables that a pipeline's survey no longer has.
func (s *Service) forgetDropped(pipeline string, surveyed []tableID) {
	present := map[tableID]bool{}
	for _, id := range surveyed {
		present[id], present[cursorID(id.source)] = true, true
	}
	s.forget(func(e entry) bool {
		return e.Pipeline == pipeline && !present[e.id()] && !present[tableID{e.Proof.Source, e.Proof.Sink, "*"}]
	})
}
