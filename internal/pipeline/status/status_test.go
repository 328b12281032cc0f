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

func TestWrongTableIsNotCalledEqual(t *testing.T) {
	t.Parallel()
	for _, result := range []string{api.ProofEqual, api.ProofKept, api.ProofPartial} {
		for state, want := range map[api.TableState]string{
			api.TableStreaming: result, api.TableDegraded: api.ProofUnknown, api.TableSuspended: api.ProofUnknown,
		} {
			proof := &api.TableProof{Result: result}
			table := &api.PipelineTable{}
			table.State, table.Proof = state, proof
			Observation{}.outdateProof(table, true)
			if table.Proof.Result != want || proof.Result != result {
				t.Errorf("%s, %s: shows %s and stores %s", result, state, table.Proof.Result, proof.Result)
			}
		}
	}
}
