package pipelinecheck

import (
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestLaterComparisonKeepsTheRepair(t *testing.T) {
	t.Parallel()
	s := New(Cluster{Store: func(string, []byte) {}})
	var later result
	later.Source, later.Sink, later.Table = api.RoleSource, api.RoleTarget, "t"
	later.Result, later.AsOfUnixMS = api.ProofEqual, 2000
	repair := later
	repair.AsOfUnixMS, repair.Repaired, repair.RepairedRows = 1000, true, 6
	s.record("p", repair)
	s.record("p", later)
	proof, want := s.entry(later.id()).Proof, api.TableRepair{AsOfUnixMS: 1000, Rows: 6}
	if proof.AsOfUnixMS != 2000 || proof.LastRepair == nil || *proof.LastRepair != want {
		t.Errorf("the proof is %+v, with the repair %+v", proof, proof.LastRepair)
	}
}
