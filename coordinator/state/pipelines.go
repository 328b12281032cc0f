package state

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// The refusals that concern pipelines.
var (
	ErrPipelineNotFound = errors.New("pipeline not found")
	ErrStalePipeline    = errors.New("another request has just changed the pipeline")
	ErrPipelineMember   = errors.New("the connector belongs to a pipeline")
)

// Pipelines returns all pipelines, sorted by name. They must not be changed.
func (s *State) Pipelines() []*commandv1.Pipeline {
	return slices.SortedFunc(maps.Values(s.pipelines), func(a, b *commandv1.Pipeline) int {
		return strings.Compare(a.Name, b.Name)
	})
}

// PipelineOf returns the name of a connector's pipeline, or "" if it has none.
func (s *State) PipelineOf(connector string) string { return s.owners[connector] }

// Pipeline returns a pipeline. It must not be changed.
func (s *State) Pipeline(name string) (*commandv1.Pipeline, bool) {
	p, ok := s.pipelines[name]
	return p, ok
}

func (s *State) storePipeline(p *commandv1.Pipeline) {
	s.removePipeline(p.Name)
	s.pipelines[p.Name] = p
	for _, m := range p.Members {
		s.owners[m.Connector] = p.Name
	}
}

func (s *State) removePipeline(name string) {
	for _, m := range s.pipelines[name].GetMembers() {
		delete(s.owners, m.Connector)
	}
	delete(s.pipelines, name)
}

func hasMember(p *commandv1.Pipeline, connector string) bool {
	return slices.ContainsFunc(p.GetMembers(), func(m *commandv1.PipelineMember) bool { return m.Connector == connector })
}

func (s *State) checkNoMember(connector string) error {
	if s.PipelineOf(connector) != "" {
		return ErrPipelineMember
	}
	return nil
}

func (s *State) putPipeline(index uint64, nowMS int64, put *commandv1.PutPipeline) error {
	old := s.pipelines[put.GetPipeline().GetName()]
	if put.Pipeline == nil || old.GetIndex() != put.ExpectedIndex {
		return ErrStalePipeline
	}
	for _, c := range put.Connectors {
		if s.connectors[c.Name] != nil && !hasMember(old, c.Name) {
			return fmt.Errorf("%w: %s", ErrConnectorExists, c.Name)
		}
		if f, _ := FunctionOf(c.Config); f != "" && s.functions[f] == nil {
			return fmt.Errorf("%w: %s", ErrFunctionNotFound, f)
		}
	}
	// The checks above cover all refusals of the calls below.
	for _, m := range old.GetMembers() {
		if !hasMember(put.Pipeline, m.Connector) {
			_ = s.deleteConnector(m.Connector)
		}
	}
	for _, c := range put.Connectors {
		if have := s.connectors[c.Name]; have == nil || !maps.Equal(have.Config, c.Config) {
			unconditional := &commandv1.PutConnector{Name: c.Name, Config: c.Config, InitialState: c.InitialState}
			_, _ = s.putConnector(index, nowMS, unconditional)
		}
	}
	p := proto.CloneOf(put.Pipeline)
	p.Index, p.CreatedUnixMs = index, nowMS
	if old != nil && old.Id == p.Id {
		p.CreatedUnixMs = old.CreatedUnixMs
	}
	s.storePipeline(p)
	return nil
}

func (s *State) setPipelineState(nowMS int64, set *commandv1.SetTargetState) error {
	p := s.pipelines[set.Name]
	if p == nil {
		return ErrPipelineNotFound
	}
	for _, m := range p.Members {
		_, _ = s.setTargetState(nowMS, &commandv1.SetTargetState{Name: m.Connector, State: set.State}) // members exist
	}
	return nil
}

func (s *State) deletePipeline(name string) error {
	p := s.pipelines[name]
	if p == nil {
		return ErrPipelineNotFound
	}
	for _, m := range p.Members {
		_ = s.deleteConnector(m.Connector) // members exist
	}
	s.removePipeline(name)
	return nil
}

// pipelineChange returns the history's entry for a command on a pipeline, and nil for other commands.
func pipelineChange(c *commandv1.Command) *commandv1.Change {
	var name, detail string
	switch k := c.GetKind().(type) {
	case *commandv1.Command_PutPipeline:
		name, detail = k.PutPipeline.GetPipeline().GetName(), k.PutPipeline.Detail
	case *commandv1.Command_SetPipelineState:
		name = k.SetPipelineState.Name
		detail = strings.ToLower(strings.TrimPrefix(k.SetPipelineState.State.String(), "TARGET_STATE_"))
	case *commandv1.Command_DeletePipeline:
		name, detail = k.DeletePipeline.Name, "deleted"
	default:
		return nil
	}
	return &commandv1.Change{Kind: commandv1.ChangeKind_CHANGE_KIND_PIPELINE, Name: name, Detail: detail}
}
