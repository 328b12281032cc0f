package sink

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/connectors/iceberg/icetest"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

func TestOwnersAreWrittenConcurrently(t *testing.T) {
	t.Parallel()
	const count = 2 * requestsAtOnce
	r := icetest.NewREST(t)
	mustWrite(t, open(t, r), 0, rowsFor(count, "a")...)
	commits, owners := newCommitCounter(t, r), map[string]guard.Owner{}
	var names []string
	for i := range count {
		names = append(names, fmt.Sprint("lake.t", i))
		owners[names[i]] = guard.Owner{Pipeline: fmt.Sprint("p", i)}
	}
	k := openBehind(t, r, commits.ServeHTTP)
	if err := k.WriteOwners(t.Context(), owners); err != nil {
		t.Fatal(err)
	}
	if most := commits.add(0); most != requestsAtOnce {
		t.Errorf("%d commits were in flight, want %d", most, requestsAtOnce)
	}
	if got, err := k.ReadOwners(t.Context(), names); err != nil || fmt.Sprint(got) != fmt.Sprint(owners) {
		t.Errorf("the owners are %v, want %v: %v", got, owners, err)
	}
}
