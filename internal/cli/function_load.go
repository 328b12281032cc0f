package cli

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"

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
func showFunctionLoad(w io.Writer, title string, load *api.FunctionLoad, isDeployed bool) {
	if load == nil {
		return
	}
	var instances []string
	for _, worker := range slices.Sorted(maps.Keys(load.Instances)) {
		instances = append(instances, fmt.Sprintf("%d on %s", load.Instances[worker], worker))
	}
	backlog := humanize.Comma(load.Backlog)
	if n := len(load.SuspendedTables); n > 0 {
		backlog += " plus the changes of " + english.Plural(n, "suspended table", "")
	}
	line := fmt.Sprintf("backlog %s, calls in flight %d", backlog, load.CallsInFlight)
	if isDeployed || len(instances) > 0 { // an HTTP target has no instances
		line += ", instances " + cmp.Or(strings.Join(instances, ", "), "0")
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
		showFunctionLoad(w, title, &f.Load, f.Function != "")
	}
}

func showPlannedCalls(w io.Writer, calls []api.PlannedCalls) {
	for _, c := range calls {
		say(w, "%s\n", c.Message)
	}
}
