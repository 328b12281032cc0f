package planning

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
)

func TestOwnedCopiesShareAProblem(t *testing.T) {
	t.Parallel()
	ownedBy := func(owner string) connectors.Finding {
		return connectors.Finding{Code: connectors.CodeTableOwned, Message: "Owned by " + owner}
	}
	other := connectors.Finding{Code: connectors.CodeValuesChanged}
	var owned ownedCopies
	rest := owned.take("db", "a", true, []connectors.Finding{other, ownedBy("shop")})
	if !slices.Equal(rest, []connectors.Finding{other}) {
		t.Errorf("the other findings are %v", rest)
	}
	owned.take("db", "b", true, []connectors.Finding{ownedBy("shop")})
	owned.take("db", "c", false, []connectors.Finding{ownedBy("shop")})
	owned.take("db", "d", true, []connectors.Finding{ownedBy("crm")})
	owned.take("lake", "a", true, []connectors.Finding{ownedBy("shop")})

	p := &planRun{Change: editOf(t, fixture.EventFile(), fixture.EventFile()), out: &api.PipelinePlan{}}
	owned.report(p)
	var got []string
	for _, problem := range p.out.Problems {
		got = append(got, fmt.Sprintf("%s %s: %s", problem.Severity, problem.Part, problem.Message))
	}
	want := []string{
		"error db: Owned by shop: a, b.", "warning db: Owned by shop: c.", "error db: Owned by crm: d.",
		"error lake: Owned by shop: a.",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
