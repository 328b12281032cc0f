package incidents

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/telemetry/health"
)

func TestEachBadFileIsAnIncident(t *testing.T) {
	t.Parallel()
	o := status.Observation{Pipeline: fixture.Expand(t, fixture.Parse(t, fixture.WithSource("file:///in/*.csv")))}
	a := health.Problem{Kind: health.Failed, Message: "a.csv"}
	b := health.Problem{Kind: health.Failed, Message: "b.csv" + strings.Repeat("!", incidentBytesMax)}
	retry := health.Problem{Kind: health.Finding, Message: "The source tries again"}
	var h History
	for i, problems := range [][]health.Problem{{a}, {retry}, {a}, {retry, b}, {retry}, {b, retry}} {
		var status api.PipelineStatus
		for _, p := range problems {
			p.Code = connectors.CodeRecordUnfit
			status.Problems = append(status.Problems, o.ProblemOf(o.Members[0], p))
		}
		h.Update(o.Spec, &status, time.UnixMilli(int64(i+1)))
	}
	var got []string
	for _, x := range h.Incidents {
		got = append(got, fmt.Sprintf("%.5s %d %d-%d", x.Message, x.Count, x.BeganUnixMS, x.EndedUnixMS))
	}
	if want := []string{"a.csv 1 1-4", "b.csv 1 4-0"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
