package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/millrace/millrace/internal/api"
)

func describeScale(s *api.FunctionScale) string {
	text := fmt.Sprintf("%d to %d instances in each task", *s.Min, *s.Max)
	if s.Auto != nil && *s.Auto {
		text = fmt.Sprintf("instances follow the backlog (auto), from %d in each task", *s.Min)
	}
	if s.MaxCalls != nil && *s.MaxCalls > 0 {
		text += fmt.Sprintf("; at most %d calls in flight", *s.MaxCalls)
	}
	if s.MaxRate != nil && *s.MaxRate > 0 {
		text += fmt.Sprintf("; at most %g calls a second", *s.MaxRate)
	}
	return text
}

// showFunctionLoad prints the work of a function after a title. load may be nil.
func showFunctionLoad(w io.Writer, title string, load *api.FunctionLoad) {
	if load == nil {
		return
	}
	var instances []string
	for _, worker := range slices.Sorted(maps.Keys(load.Instances)) {
		instances = append(instances, fmt.Sprintf("%d on %s", load.Instances[worker], worker))
	}
	line := fmt.Sprintf("backlog %s, calls in flight %d", humanize.Comma(load.Backlog), load.CallsInFlight)
	if len(instances) > 0 {
		line += ", instances " + strings.Join(instances, ", ")
	}
	say(w, "%s: %s\n", title, line)
	if load.Cause != "" {
		say(w, "  limit: %s\n", load.Cause)
	}
	if load.Fix != "" {
		say(w, "  fix: %s\n", load.Fix)
	}
}

func showPipelineFunctions(w io.Writer, functions []api.PipelineFunction) {
	for _, f := range functions {
		title := f.Step
		if f.Function != "" {
			title = "function " + f.Function + " (" + f.Step + ")"
		}
		showFunctionLoad(w, title, &f.Load)
	}
}

func showPlannedCalls(w io.Writer, calls []api.PlannedCalls) {
	for _, c := range calls {
		say(w, "%s\n", c.Message)
	}
}
