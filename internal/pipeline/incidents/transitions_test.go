package incidents

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

func TestIncidents(t *testing.T) {
	t.Parallel()
	spec := api.PipelineSpec{Targets: []api.PipelineTarget{{Name: "past", Shape: "history"}, {Name: "now"}}}
	lost := []api.PipelineProblem{{Code: "position-lost", Part: "source", Message: "no slot"}}
	reloaded := control.Transition{ID: control.ID{Target: "now", Table: "s.t"}}
	reloaded.After.Loads.ReloadedUnixMS = 5
	var h History
	for _, step := range []struct {
		second int64
		status api.PipelineStatus
	}{
		{1, api.PipelineStatus{Problems: lost}},
		{2, api.PipelineStatus{State: api.PipelineStarting}},
		{3, api.PipelineStatus{Problems: lost}},
		{4, api.PipelineStatus{}},
		{5, api.PipelineStatus{Problems: lost}},
		{6, api.PipelineStatus{}},
		{1000, api.PipelineStatus{Problems: []api.PipelineProblem{{Code: "position-lost", Part: "now"}}}},
	} {
		saved, _ := json.Marshal(h) // each step has a new leader
		if h = (History{}); json.Unmarshal(saved, &h) != nil {
			t.Fatalf("cannot read %s", saved)
		}
		h.Update(spec, &step.status, time.Unix(step.second, 0))
		if step.second >= 4 { // none of these leaders has the copy's state
			h.AddTransition(&stored.Pipeline{Spec: spec}, reloaded, time.Unix(step.second, 0))
		}
	}
	var got []string
	for _, x := range h.Incidents {
		got = append(got, fmt.Sprint(x.Code, " ", x.Part, " ", x.Count, x.BeganUnixMS/1000, x.EndedUnixMS/1000, x.Tables))
	}
	want := []string{
		"position-lost source 2 1 6 []", "changes-missed past 2 1 5 []", "reload now 1 4 4 [s.t]",
		"position-lost now 1 1000 0 []",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
	if problem, notes := h.Incidents[0].QuietMS, h.Incidents[1].QuietMS; problem != 1000 || notes != 4000 {
		t.Errorf("the times between the occurrences are %d and %d ms", problem, notes)
	}
}
