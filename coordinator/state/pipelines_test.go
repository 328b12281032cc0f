package state_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/coordinator/state"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

func putPipeline(name string, expected uint64, connectors ...string) *commandv1.Command {
	put := &commandv1.PutPipeline{
		Pipeline: &commandv1.Pipeline{Name: name, Spec: "{}", Id: "3fa9c1"}, ExpectedIndex: expected, Detail: "created",
	}
	for _, c := range connectors {
		member := &commandv1.PipelineMember{Connector: c, Role: "source", Part: "eu"}
		put.Pipeline.Members = append(put.Pipeline.Members, member)
		put.Connectors = append(put.Connectors, &commandv1.PutConnector{Name: c, Config: map[string]string{"name": c}})
	}
	return &commandv1.Command{
		Protocol: 6, Author: &commandv1.Author{User: "alice"}, Kind: &commandv1.Command_PutPipeline{PutPipeline: put},
	}
}

func deletePipeline(name string) *commandv1.Command {
	return &commandv1.Command{
		Protocol: 6, Kind: &commandv1.Command_DeletePipeline{DeletePipeline: &commandv1.DeletePipeline{Name: name}},
	}
}

func TestPipelineChangesAllOrNothing(t *testing.T) {
	t.Parallel()
	undeployed := putPipeline("p", 1, "c", "d")
	undeployed.GetPutPipeline().Connectors[1].Config[state.FunctionKey] = "mask"
	edit := &commandv1.Command_PutConnector{PutConnector: &commandv1.PutConnector{Name: "a"}}
	remove := &commandv1.Command_DeleteConnector{DeleteConnector: &commandv1.DeleteConnector{Name: "a"}}
	s := state.New()
	for i, step := range []struct {
		command    *commandv1.Command
		err        error
		connectors string
	}{
		{putPipeline("p", 0, "a", "b"), nil, "a b"},
		{putPipeline("p", 0, "c"), state.ErrStalePipeline, "a b"},
		{putPipeline("q", 0, "c", "b"), state.ErrConnectorExists, "a b"},
		{undeployed, state.ErrFunctionNotFound, "a b"},
		{&commandv1.Command{Kind: edit}, state.ErrPipelineMember, "a b"},
		{&commandv1.Command{Kind: remove}, state.ErrPipelineMember, "a b"},
		{putPipeline("p", 1, "a", "c"), nil, "a c"},
		{deletePipeline("p"), nil, ""},
	} {
		err := s.Apply(uint64(i+1), step.command).Err
		var names []string
		for _, c := range s.Connectors() {
			names = append(names, c.Name)
		}
		if !errors.Is(err, step.err) || strings.Join(names, " ") != step.connectors {
			t.Fatalf("step %d: %v with %v, want %v with %s", i+1, err, names, step.err, step.connectors)
		}
		if a, ok := s.Connector("a"); ok && a.ConfigIndex != 1 {
			t.Fatalf("step %d has rewritten an unchanged config", i+1)
		}
		if s, err = state.FromImage(s.Image()); err != nil {
			t.Fatal(err)
		}
	}
}
