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
