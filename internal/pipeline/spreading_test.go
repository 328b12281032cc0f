package pipeline

import (
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestAwaitsFirstLoad(t *testing.T) {
	sink := Member{Name: "sink", Role: api.RoleTarget}
	p := &Pipeline{Members: []Member{{Name: "a", Role: api.RoleSource}, {Name: "b", Role: api.RoleSource}, sink}}
	loading := func(source string) api.TableProgress {
		return api.TableProgress{Source: source, State: api.TableLoading}
	}
	for name, c := range map[string]struct {
		phaseOfB string
		tables   []api.TableProgress
		want     bool
	}{
		"b has not started":           {"", []api.TableProgress{loading("a")}, true},
		"b's tables have not arrived": {"snapshot", []api.TableProgress{loading("a")}, true},
		"both load":                   {"snapshot", []api.TableProgress{loading("a"), loading("b")}, false},
		"b has no table for the sink": {"streaming", []api.TableProgress{loading("a")}, false},
	} {
		o := observation{Pipeline: p, reports: map[string]Report{
			"b":    {Tasks: []api.TaskProgress{{Detail: map[string]string{"phase": c.phaseOfB}}}},
			"sink": {Tasks: []api.TaskProgress{{Tables: c.tables}}},
		}}
		if got := o.awaitsFirstLoad(sink); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
