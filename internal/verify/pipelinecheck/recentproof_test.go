package pipelinecheck

import (
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestRepeatedKeyCheckRestoresTheSweep(t *testing.T) {
	t.Parallel()
	s, id := New(Cluster{Store: func(string, []byte) {}}), tableID{}
	differs := func(e *entry) { e.showKeyDifference(api.TableProof{Result: api.ProofDifferent, AsOfUnixMS: 2}) }
	expect := func(asOf int64) {
		t.Helper()
		s.update("p", id, func(e *entry) { e.restoreSweep(nil) })
		if got := s.entry(id).Proof; got.AsOfUnixMS != asOf {
			t.Errorf("got %+v, want the result as of %d", got, asOf)
		}
	}
	s.record("p", result{Result: api.ProofEqual, AsOfUnixMS: 1})
	s.update("p", id, differs)
	s.update("p", id, differs)
	expect(1)
	s.update("p", id, differs)
	s.record("p", result{Result: api.ProofDifferent, AsOfUnixMS: 3})
	expect(3)
}
