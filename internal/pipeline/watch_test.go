package pipeline

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
)

func TestIncidents(t *testing.T) {
	t.Parallel()
	spec := api.PipelineSpec{Targets: []api.PipelineTarget{{Name: "past", Shape: "history"}, {Name: "now"}}}
	lost := []api.PipelineProblem{{Code: "position-lost", Part: "source", Message: "no slot"}}
	reloaded := control.Transition{ID: control.ID{Target: "now", Table: "s.t"}}
	reloaded.After.Loads.ReloadedUnixMS = 5
	var h history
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
		stored, _ := json.Marshal(h) // each step has a new leader
		if h = (history{}); json.Unmarshal(stored, &h) != nil {
			t.Fatalf("cannot read %s", stored)
		}
		h.update(spec, &step.status, time.Unix(step.second, 0))
		if step.second >= 4 { // none of these leaders has the copy's state
			h.addTransition(&Pipeline{Spec: spec}, reloaded, time.Unix(step.second, 0))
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

func TestTrimmerKeepsWhatReadersMayNeed(t *testing.T) {
	t.Parallel()
	var trimmer trimmer
	type offsets = map[string]int64
	for i, step := range []struct{ passed, want offsets }{
		{offsets{"a": 100, "b": 100, "c": 100}, nil},
		{offsets{"a": 200, "b": 50}, nil},
		{offsets{"a": 300, "b": 300, "c": 300}, offsets{"a": 99, "b": 49}},
		{offsets{"a": 400}, offsets{"a": 199}},
	} {
		if got := trimmer.due(mark{time.Unix(int64(i), 0), step.passed}, 2*time.Second); !maps.Equal(got, step.want) {
			t.Errorf("step %d: %v, want %v", i, got, step.want)
		}
	}
}
