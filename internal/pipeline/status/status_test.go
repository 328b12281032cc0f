package status

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

func TestStatusNamesASilentTarget(t *testing.T) {
	t.Parallel()
	p := fixture.Healing(t, fixture.ReplayFile)
	for i := range p.Members {
		p.Members[i].State = stored.Running
	}
	tables := []api.TableProgress{{Table: "public.a", State: api.TableSuspended}}
	reports := map[string]stored.Report{p.End("hook").Name: {Tasks: []api.TaskProgress{{Tables: tables}}}}
	notes := Observation{Pipeline: p, Reports: reports}.Status().Notes
	if fmt.Sprint(notes) != "[parks: The target has not reported its tables and problems yet.]" {
		t.Error(notes)
	}
}
