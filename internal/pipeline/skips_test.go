package pipeline

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// holdingCluster has sinks that hold the table public.a.
type holdingCluster struct{ *memoryCluster }

func (holdingCluster) Report(string) stored.Report {
	return stored.Report{Problems: []health.Problem{{Code: connectors.CodeRowRejected, Table: "public.a"}}}
}

func (holdingCluster) SinkNotes(context.Context, string) (map[string]json.RawMessage, error) {
	return map[string]json.RawMessage{}, nil
}

func TestSkipOfATableWithoutParkedRows(t *testing.T) {
	t.Parallel()
	c := holdingCluster{&memoryCluster{t: t}}
	c.put(fixture.Healing(t, `{pipeline: p, sources: [{url: 'postgres://u@db/a'}], targets: [{url: 'http://h/'}]}`))
	_, err := NewService(c).Operations.RetryParked(t.Context(), "p",
		api.ParkedAction{Action: "skip", Table: "b"})
	if !strings.Contains(fmt.Sprint(err), "no such suspended row; millrace pipeline suspended list p") {
		t.Error(err)
	}
}
