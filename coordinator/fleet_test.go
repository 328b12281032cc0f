package coordinator

import (
	"testing"

	"github.com/millrace/millrace/coordinator/state"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

func TestOldNodesBlockFleetKeys(t *testing.T) {
	t.Parallel()
	s := state.New()
	s.Apply(1, &commandv1.Command{Kind: &commandv1.Command_PutNode{PutNode: &commandv1.PutNode{
		Node: &commandv1.Node{Id: "old", Worker: true, Protocol: 7},
	}}})
	for _, c := range []struct {
		key, value     string
		alive, refused bool
	}{
		{"function.instances.max", "4", true, false},
		{"function.instances.max", "auto", true, true},
		{"function.instances.max", "auto", false, false},
		{"transforms.f.function.order.by", "id", true, true},
	} {
		settings := map[string]string{c.key: c.value}
		put, f := &commandv1.PutConnector{Config: settings}, &commandv1.Function{Scale: settings}
		pipeline := &commandv1.PutPipeline{Connectors: []*commandv1.PutConnector{put}}
		for _, cmd := range []*commandv1.Command{
			{Kind: &commandv1.Command_PutConnector{PutConnector: put}},
			{Kind: &commandv1.Command_PutPipeline{PutPipeline: pipeline}},
			{Kind: &commandv1.Command_PutFunction{PutFunction: &commandv1.PutFunction{Function: f}}},
		} {
			if err := checkFleetKeys(s, cmd, func(string) bool { return c.alive }); (err != nil) != c.refused {
				t.Errorf("%v, old worker alive %v: %v", cmd, c.alive, err)
			}
		}
	}
}
