package runner

import (
	"sync"

	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// StepLoad reports the present work of a task's steps. It is safe for concurrent use.
type StepLoad struct {
	mu       sync.Mutex // guards the fields
	function func() *clusterv1.FunctionLoad
	queued   []*clusterv1.WaitingTable
	inHand   *clusterv1.WaitingTable
}

// WatchFunction sets the source of the function's load. nil removes it.
func (s *StepLoad) WatchFunction(load func() *clusterv1.FunctionLoad) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.function = load
}

// SetQueued replaces the list of the tables that have parked changes.
func (s *StepLoad) SetQueued(tables []*clusterv1.WaitingTable) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queued = tables
}

// SetInHand describes the changes for which the whole task waits. nil means that it does not wait.
func (s *StepLoad) SetInHand(changes *clusterv1.WaitingTable) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inHand = changes
}

func (s *StepLoad) addTo(p *clusterv1.Progress) {
	s.mu.Lock()
	function := s.function
	p.WaitingTables = append(p.WaitingTables, s.queued...)
	if s.inHand != nil {
		p.WaitingTables = append(p.WaitingTables, s.inHand)
	}
	s.mu.Unlock()
	if function != nil {
		p.FunctionLoad = function()
	}
}
