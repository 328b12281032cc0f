package rollout

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// editOf returns the change between two files.
func editOf(t *testing.T, before, after string) *revision.Change {
	t.Helper()
	c, err := revision.NewReviser(fixture.StoredOnly{Pipeline: fixture.Healing(t, before)}).Prepare(t.Context(),
		fixture.Parse(t, after))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestReloadRescuesADamagedSource(t *testing.T) {
	t.Parallel()
	p, tables := fixture.Healing(t, fixture.EventFile()), []api.TableProgress{{Table: "public.orders"}}
	damage := health.Problem{Kind: health.Failed, Code: connectors.CodeStateDamaged, Action: connectors.ActionReset}
	o := status.Observation{Pipeline: p, Reports: map[string]stored.Report{
		p.End("source").Name: {Problems: []health.Problem{damage}, Tasks: []api.TaskProgress{{State: "FAILED"}}},
		p.End("target").Name: {Tasks: []api.TaskProgress{{Tables: tables}}},
	}}
	for _, isEmpty := range []bool{false, true} {
		if broken := brokenParts(o, func(stored.Member) bool { return isEmpty }); !broken["source"] ||
			broken["target"] == isEmpty {
			t.Errorf("the queues are empty: %v; broken are %v", isEmpty, broken)
		}
	}
	for state, want := range map[api.TableState]bool{
		api.TableLoading: false, api.TableReloading: false, api.TableSuspended: true,
	} {
		tables[0].State = state
		if got := holdsChanges(o, []string{"target"}, map[string]bool{"source": true}); got != want {
			t.Errorf("a %s table refuses the reload: %v", state, got)
		}
	}
	if len(keptFailures(o, p)) != 1 || len(keptFailures(o, &stored.Pipeline{})) != 0 {
		t.Error("only a kept source needs advice")
	}
}

// parkingCluster gives each sink one parked key.
type parkingCluster struct {
	stored.Cluster
	key parked.Key
}

func (c parkingCluster) SinkNotes(context.Context, string) (map[string]json.RawMessage, error) {
	note, err := json.Marshal(c.key)
	return map[string]json.RawMessage{c.key.Note(): note}, err
}

func TestParkedKeysDoNotPassToAFunction(t *testing.T) {
	t.Parallel()
	for target, isRefused := range map[string]bool{"function: f": true, "url: 'http://127.0.0.1/a'": false} {
		c := editOf(t, fixture.EventFile(), fixture.EventFile("url: 'kafka:///a'", target))
		cluster := parkingCluster{key: parked.Key{Topic: c.Old.End("source").Topic()}}
		d := drainer{cluster: cluster, live: live.New(cluster)}
		if err := d.refuseOrphanedKeys(t.Context(), c); (err != nil) != isRefused {
			t.Errorf("%s: %v", target, err)
		}
	}
}
