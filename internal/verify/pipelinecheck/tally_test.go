package pipelinecheck

import (
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestTallyCountsEachTableOnce(t *testing.T) {
	t.Parallel()
	counts := tally{}
	add := func(table, first, second string) {
		counts.add(tableID{sink: "first", table: table}, first)
		counts.add(tableID{sink: "second", table: table}, second)
	}
	add("a", api.ProofEqual, api.ProofEqual)
	if err := counts.failure(); err != nil {
		t.Fatal(err)
	}
	add("b", api.ProofDifferent, api.ProofEqual)
	add("c", api.ProofPartial, api.ProofDifferent)
	const want = "2 of 3 tables differ\n1 of 3 tables were not compared completely"
	if err := counts.failure(); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
